"""Files of the format before PyTorch 1.6 become archives with the same content."""

import io

import pytest
import torch

from vsr.utils.old_checkpoints import as_archive, load_safely

BASE = torch.arange(12.0).reshape(3, 4)
TYPES = (torch.float16, torch.bfloat16, torch.float64, torch.int64, torch.uint8, torch.bool)
TENSORS = {"base": BASE, "view": BASE[1:].T, "empty": BASE[:0].clone(), **{str(kind): BASE.to(kind) for kind in TYPES}}
TENSORS |= {f"layer.{number}": BASE + number for number in range(100)}  # more than one byte can number in a pickle


def old_file():
    file = io.BytesIO()
    torch.save({"params": TENSORS, "storage": None, "step": 3}, file, _use_new_zipfile_serialization=False)
    return file.getvalue()


@pytest.mark.parametrize("opened", [lambda file: file, as_archive], ids=["as it is", "as an archive"])
def test_the_content_stays(opened):
    content = load_safely(opened(io.BytesIO(old_file())))
    torch.testing.assert_close(content.pop("params"), TENSORS, rtol=0, atol=0)
    assert content == {"storage": None, "step": 3}


def test_a_truncated_file_is_refused():
    with pytest.raises(ValueError, match="bytes of a tensor"):
        as_archive(io.BytesIO(old_file()[:-5]))
