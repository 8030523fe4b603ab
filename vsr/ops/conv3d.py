"""3D convolutions as 2D ones, which are faster and can use the compiled kernel."""

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.ops import winograd
from vsr.utils import torch_private

_OF_PYTORCH = torch_private.methods_of_convolution(nn.Conv3d)  # to detect a patch


class Conv3d(nn.Conv3d):
    """``nn.Conv3d`` for a clip of one frame, or with a 3x3x3 kernel on a CPU. The results there are channels last.

    ``accelerate`` gives this class to the 3D convolutions within a module that has ``channels_last = True``.
    """

    def forward(self, input: Tensor) -> Tensor:
        if input.dim() != 5 or not self._is_as_in_pytorch():
            return super().forward(input)
        if input.shape[2] == self.weight.shape[2] == 1 and self.padding[0] == 0:
            images = self._one_frame(input.squeeze(2))
            n, c, h, w = images.shape
            # After ``unsqueeze``, an activation in place would cost two copies in the backward pass.
            clips: Tensor = torch_private.unsafe_view(images, (n, c, 1, h, w))
            return clips
        if keeps_size(self, 3, 3, 3) and winograd.usable(input[:, :, 0], self.weight):
            return self._frame_by_frame(input)
        return super().forward(input)

    def _is_as_in_pytorch(self) -> bool:
        is_patched = "_conv_forward" in vars(self) or torch_private.methods_of_convolution(nn.Conv3d) != _OF_PYTORCH
        return self.padding_mode == "zeros" and type(self) is Conv3d and not is_patched

    def _one_frame(self, images: Tensor) -> Tensor:
        weight = self.weight.squeeze(2)
        if winograd.usable(images, self.weight) and keeps_size(self, 1, 3, 3):
            return winograd.conv2d(images, weight, self.bias)
        return F.conv2d(images, weight, self.bias, self.stride[1:], self.padding[1:], self.dilation[1:], self.groups)

    def _frame_by_frame(self, clip: Tensor) -> Tensor:
        """Add up the 2D convolutions of each frame and its two neighbours."""
        frames = [frame.contiguous(memory_format=torch.channels_last) for frame in clip.unbind(2)]
        before, own, after = self.weight.unbind(2)
        outputs = []
        for i, frame in enumerate(frames):
            out = winograd.conv2d(frame, own, self.bias)
            for j, weight in ((i - 1, before), (i + 1, after)):
                if 0 <= j < len(frames):
                    out = winograd.conv2d(frames[j], weight, None, add=out)
            outputs.append(out.permute(0, 2, 3, 1))
        return torch.stack(outputs, 1).permute(0, 4, 1, 2, 3)


def keeps_size(conv: nn.Conv3d, *sides: int) -> bool:
    """Whether a 3D convolution has a kernel of these sides, and no other setting than zeros that keep the size."""
    return (
        conv.weight.shape[2:] == sides
        and conv.padding == tuple(side // 2 for side in sides)
        and conv.stride == conv.dilation == (1, 1, 1)
        and (conv.padding_mode, conv.groups) == ("zeros", 1)
    )
