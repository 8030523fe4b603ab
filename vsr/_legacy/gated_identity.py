"""The identity that a GatedLKVSR had in 0.2.0, by which jobs of ``vsr restore`` of that version continue.

An identity is a hash of bytecode, which depends on Python's version. So no table could hold it, and the two methods
that the argument ``stable`` has changed stand here as they were. They never run.
"""

import copy
from types import CellType, FunctionType
from typing import Any

import torch
from torch import Tensor

from vsr.archs import gated_lkvsr
from vsr.archs.gated_lkvsr import FLOW_FEAT, GAIN, GATE_FEAT, GatedLKVSR, mismatch
from vsr.archs.recurrent_lkvsr import FINER, State, fine_warp
from vsr.archs.symmetry import Places, Vectors, make_symmetric
from vsr.inference import NetworkDescriptor
from vsr.inference.identity import identity_of
from vsr.interfaces import Features


def digest_in_0_2(descriptor: NetworkDescriptor) -> str:
    """Return the digest of a network's identity in 0.2.0. Only that of a GatedLKVSR differs from today's."""
    network = descriptor.network
    if type(network) is not GatedLKVSR or network.stable:
        return descriptor.identity.digest
    earlier: Any = copy.copy(network)
    earlier.__class__ = _earlier_class()
    del earlier.stable
    return identity_of(earlier).digest


def _earlier_class() -> type:
    """Return GatedLKVSR with its earlier methods. They count only as functions of the network's module."""
    kind = type(GatedLKVSR.__name__, GatedLKVSR.__bases__, dict(vars(GatedLKVSR)))
    for method in (_Earlier.tie_weights, _Earlier.update, GatedLKVSR.propagate):
        closure = (CellType(kind),) if method.__closure__ else None  # super() would lead to today's class
        function = FunctionType(method.__code__, vars(gated_lkvsr), argdefs=method.__defaults__, closure=closure)
        setattr(kind, method.__name__, function)
    return kind


class _Earlier(GatedLKVSR):
    def tie_weights(self) -> None:
        """Make each layer symmetric. For that it must know what its channels mean, in the order of ``torch.cat``."""
        pictures, features = Places(2 * self.num_in_ch), Places(self.num_feat, FINER)
        within_flow, within_gate = Places(FLOW_FEAT, FINER), Places(GATE_FEAT, FINER)
        make_symmetric(self.flow.trunk, [Places(3), Vectors(6)], [within_flow])
        make_symmetric(self.flow.correction, [within_flow], [Vectors(2)])
        for gate in (self.backward_gate, self.forward_gate):
            make_symmetric(gate.conv1, [pictures], [within_gate])
            make_symmetric(gate.conv2, [within_gate], [features])
        make_symmetric(self.backward_trunk, [pictures, features], [features])
        make_symmetric(self.forward_trunk, [pictures, features, features], [features])
        make_symmetric(self.decoder, [features, features], [features])
        make_symmetric(self.subpixels, [features], [Places(self.num_in_ch * self.scale**2, self.scale)])

    def update(
        self, branch: str, features: Features, state: State | None, flow: Tensor | None
    ) -> tuple[Features, State]:
        frame = features["frame"]
        if state is None or flow is None:
            change = torch.zeros_like(frame)
            warped = frame.new_zeros(len(frame), self.num_feat, *frame.shape[2:])
        else:
            neighbour_features, neighbour = state
            change = mismatch(frame, neighbour, flow)
            warped = fine_warp(neighbour_features, flow)

        pictures = GAIN * torch.cat((frame - 0.5, change / 2), 1)
        if branch == "backward":
            carried = self.backward_gate(warped, pictures)
            found = self.backward_trunk(torch.cat((pictures, carried), 1))
        else:
            carried = self.forward_gate(warped, pictures)
            found = self.forward_trunk(torch.cat((pictures, carried, features["backward"]), 1))
        return {branch: found}, (found, frame)
