"""Download files atomically, one process at a time, and verify them."""

import base64
import contextlib
import http.client
import logging
import os
import re
import ssl
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from email.message import Message
from pathlib import Path

from vsr.utils.files import DISK_FULL, cache_root, sha256, take_place
from vsr.utils.locks import holding
from vsr.utils.logins import without_logins
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

BLOCK = 1 << 20
TIMEOUT = 30  # seconds without a response or further data
_WEB_PAGE = re.compile(rb"\s*<(!doctype html|html)", re.IGNORECASE)


class InterruptedTransferError(OSError):
    """The server could not be reached, or the transfer was interrupted."""


def download(url: str, target: Path, *, digest: str = "", report: Callable[[int, int], None] | None = None) -> None:
    """Download ``url`` to ``target``, which only appears when it is complete and verified.

    Partial data is kept in TARGET.part. After an interruption, the next call resumes if the server supports that.
    Resuming also needs a digest, or the server's confirmation that its file is unchanged (by the ETag or date stored
    in TARGET.part.tag). Proxies come from the environment (``https_proxy``).
    If several processes call this, one downloads and the others wait.

    Args:
        target: The path of the file. Its folder is created if necessary.
        digest: SHA-256 in hexadecimal, whole or its first digits; '': unknown, so that only the length is checked.
        report: Called with the number of received bytes and of expected bytes (0: unknown).

    Raises:
        InterruptedTransferError: The download is incomplete; call again to continue.
        ValueError: The content is a web page or does not match the digest; it is deleted.
    """
    shown = without_logins(url)
    if not url.startswith(("http://", "https://")):
        raise ValueError(f"{shown}: expected an http or https address.")
    existed = target.is_file()
    with locked(target):
        if target.is_file() and (sha256(target).startswith(digest) if digest else not existed):
            return  # another process has just downloaded it
        part = target.with_name(f"{target.name}.part")
        tag = _tag_file(part)
        if part.is_symlink() or not (digest or tag.is_file()):
            remove(part)  # without a digest or tag, nothing proves that two parts belong together
        try:
            _transfer(url, part, report)
        except (urllib.error.URLError, http.client.HTTPException, ConnectionError, TimeoutError, ssl.SSLError) as error:
            come = part.stat().st_size if part.is_file() else 0
            raise InterruptedTransferError(f"{shown}: the download failed after {come} bytes: {error}.") from error
        except OSError as error:
            if error.errno not in DISK_FULL:
                raise
            raise OSError(error.errno, f"{target}: no space left. Free some; the same command continues") from error
        tag.unlink(missing_ok=True)
        with part.open("rb") as file:
            start = file.read(512)
        if _WEB_PAGE.match(start):
            part.unlink()
            raise ValueError(
                f"{shown}: expected a file, got a web page, which may ask for a login or report a limit. Use the "
                f"direct address of the file, or download it in a browser and save it as {target.absolute()}"
            )
        if digest:
            check(part, digest)
        take_place(part, target)


@contextlib.contextmanager
def locked(target: Path) -> Iterator[None]:
    """Let one process at a time create ``target``; create its folder."""
    if os.path.lexists(target) and not target.is_file():
        found = "a folder" if target.is_dir() else "a broken link"
        raise FileExistsError(f"{target}: expected a file or nothing, got {found}. Move it away, then run this again.")
    target.parent.mkdir(parents=True, exist_ok=True)
    with holding(target.with_name(f".{target.name[:50]}.lock"), wait=True):
        yield


def fetch_once(url: str, digest: str, *, folder: Path | None = None) -> Path:
    """Return the file of ``url`` in ``folder``, downloading it if it is missing.

    Args:
        url: http or https; its last part names the file.
        folder: Default: 'weights' in the cache.

    Raises:
        InterruptedTransferError: The download failed; the message explains where to put the file by hand.
        ValueError: The existing or the downloaded file does not match the digest.
    """
    name = Path(urllib.parse.urlsplit(url).path).name
    if not name or not digest:
        raise ValueError(f"{url}: expected the address of a file, and its SHA-256, got {name!r} and {digest!r}.")
    target = (folder or cache_root() / "weights") / name
    if is_there(target, digest):  # first without the lock: a shared cache may be read-only
        return target
    log.info("fetching %s", url)
    try:
        download(url, target, digest=digest)
    except InterruptedTransferError as error:
        raise InterruptedTransferError(
            f"{error} Behind a proxy, set https_proxy. For a machine without a connection, download it elsewhere "
            f"and save it as {target}"
        ) from error
    return target


def digest_in(file: str) -> str:
    """Return the first digits of the SHA-256 in a file name such as resnet18-f37072fd.pth."""
    return file.removesuffix(".pth").rpartition("-")[2]


def one_at_a_time(name: str) -> contextlib.AbstractContextManager[None]:
    """Return a machine-wide lock. Hold it while a third-party library downloads files."""
    return locked(cache_root() / f"{name}-downloads")


def is_there(target: Path, digest: str) -> bool:
    """Return whether the file exists; raise ValueError if its SHA-256 does not begin with ``digest``."""
    if not target.is_file():
        return False
    if digest and not (found := sha256(target)).startswith(digest):
        raise ValueError(
            f"{target}: expected a file whose SHA-256 begins with {digest}, got {found}. "
            "Move it away to download the file again, or correct the digest if you gave it."
        )
    return True


def check(file: Path, digest: str) -> None:
    """Delete ``file`` and raise ValueError unless its SHA-256 begins with ``digest``."""
    found = sha256(file)
    if not found.startswith(digest):
        remove(file)
        raise ValueError(
            f"{file}: expected a file whose SHA-256 begins with {digest}, got {found}. "
            "It was deleted. Download it again; if the error persists, the source or a proxy has changed the file."
        )


def _transfer(url: str, part: Path, report: Callable[[int, int], None] | None) -> None:
    """Append the missing part of ``url`` to ``part``, or rewrite it if the server sends the whole file."""
    have, tag = part.stat().st_size if part.is_file() else 0, _tag_file(part)
    headers = {"Range": f"bytes={have}-"} if have else {}
    if have and tag.is_file():
        headers["If-Range"] = tag.read_text(encoding="utf-8")  # if the file has changed, the server sends all of it
    request = _request(url, headers)
    try:
        answer = urllib.request.urlopen(request, timeout=TIMEOUT)
    except urllib.error.HTTPError as error:
        if error.code != 416 or not have:  # 416: no data after this position
            raise
        if error.headers.get("Content-Range", "").strip() == f"bytes */{have}":
            return
        part.unlink()
        _transfer(url, part, report)
        return
    with answer:
        begin = 0
        if answer.status == 206:
            begin = have
            if not answer.headers.get("Content-Range", "").startswith(f"bytes {have}-"):
                raise http.client.HTTPException(f"asked for bytes {have}-, got another range")
        length = int(answer.headers.get("Content-Length") or 0)
        total, come = begin + length if length else 0, begin
        with part.open("ab" if begin else "wb") as file:
            if not begin:
                _remember(tag, answer.headers)  # only now: the old partial data has been replaced
            while block := answer.read(BLOCK):
                file.write(block)
                come += len(block)
                if report is not None:
                    report(come, total)
            file.flush()
            os.fsync(file.fileno())
        if total and come != total:
            raise http.client.HTTPException(f"expected {total} bytes, got {come}")


def _request(url: str, headers: dict[str, str]) -> urllib.request.Request:
    """Return a request with the URL's login in a header. urllib would misread the login as a port, and print it."""
    parts = urllib.parse.urlsplit(url)
    login, _, host = parts.netloc.rpartition("@")
    request = urllib.request.Request(parts._replace(netloc=host).geturl(), headers=headers)
    if login:
        credentials = urllib.parse.unquote_to_bytes(login if ":" in login else f"{login}:")
        request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(credentials).decode()}")
    return request


def _tag_file(part: Path) -> Path:
    return part.with_name(f"{part.name}.tag")


def _remember(tag: Path, headers: Message) -> None:
    """Store what identifies this version of the file: a strong ETag, or else the modification date."""
    etag = headers.get("ETag", "")
    version = etag if etag.startswith('"') else headers.get("Last-Modified", "")
    if version.isprintable() and version:
        tag.write_text(version, encoding="utf-8")
    else:
        tag.unlink(missing_ok=True)
