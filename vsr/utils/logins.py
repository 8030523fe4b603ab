"""Remove logins and tokens from addresses, and recognise paths. Only the client that opens an address gets a login."""

import os
import re
from collections.abc import Mapping
from typing import Any

_LOGIN = re.compile(
    r"""
    (?<=://)[^\s/:@]*:(?!\d+[/?\#])(?:[^\s/]*|(?:(?!://)[^\s@])*)@  # a name and a password, which may have @ or /
    | (?:(?<=http://)|(?<=https://))[^\s/?\#,]+@                    # a token in place of the name
    """,
    re.VERBOSE,
)
_SECRET_NAME = r"[\w.-]*(?:token|key|secret|password|passwd|pwd|signature|credential)|sig|auth|jwt|pass"
# does not match the punctuation that follows a URL in a message
_SECRET = rf"(?i:{_SECRET_NAME})=[^\s&#'\"]*(?<![,.:;)\]}}])"
_IN_QUERY = re.compile(rf"(?<=[?&]){_SECRET}&|[?&]{_SECRET}")

OUTSIDE = r"(?:[/\\]|~\w*[/\\]|(?:\.[/\\])?\.\.[/\\]|[A-Za-z]:[/\\]|\w+://)"  # start of a path outside the project
FILE_SUFFIX = re.compile(
    r"(?i)\.(?:pth?|safetensors|ckpt|np[yz]|lmdb|h5|mat|txt|csv|json|ya?ml|png|jpe?g|tiff?|webp|mp4|mkv|mov|avi)$"
)


def is_path(text: str) -> bool:
    """Guess whether the value of an option is a path. For example, 'google/vit' is a model on a hub, not a path."""
    return bool(re.match(OUTSIDE, text) or FILE_SUFFIX.search(text)) or ("/" in text and os.path.exists(text))


def without_logins(value: Any) -> Any:
    """Return a text, or plain data with texts, without the logins and the secret parameters of its addresses.

    'https://me:word@host/a?id=1&token=2' becomes 'https://host/a?id=1'.
    """
    if isinstance(value, str):
        return _IN_QUERY.sub("", _LOGIN.sub("", value)) if "@" in value or "=" in value else value
    if isinstance(value, Mapping):
        return {key: without_logins(_without_bare_login(key, entry)) for key, entry in value.items()}
    return [without_logins(entry) for entry in value] if isinstance(value, list) else value


def _without_bare_login(key: Any, value: Any) -> Any:
    """Remove the login from the option ``server``, the only address that needs no scheme."""
    return value.rpartition("@")[2] if key == "server" and isinstance(value, str) and "://" not in value else value
