"""Runs a function as a transaction on a paxfs mount. Needs only Python 3.11; see libpaxfs(3).

    def count(view: pathlib.Path) -> None:
        n = view / "n"
        n.write_text(str(int(n.read_text()) + 1))

    paxfs.run("/mnt/paxfs", count)
"""

import errno
import fcntl
import mmap
import os
import random
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

__all__ = ["Conflict", "Error", "UnknownOutcome", "run"]

_T = TypeVar("_T")
_IOCTL, _IOCTL_SIZE = 0x41005001, 256
_USAGE, _SESSION, _OUTCOME, _CONFLICT = 9, 84, 88, 89


class Error(Exception):
    """The transaction has failed. Unless this is an UnknownOutcome, nothing has changed."""

    is_worth_a_retry = False


class Conflict(Error):
    """Others have changed `paths`, which begin at the mount point."""

    paths: list[str]


class UnknownOutcome(Error):
    """The commit has made all changes or none: check the files."""


class _Channel:
    """Speaks paxfs-control(7). Closing it aborts its view."""

    def __init__(self, path: Path) -> None:
        try:
            self.fd, self.by_ioctl = os.open(path, os.O_RDWR), False
        except OSError as e:
            if e.errno != errno.EROFS:
                raise
            self.fd, self.by_ioctl = os.open(path, os.O_RDONLY), True
        # A fork in another thread must not move the pages of a waiting read.
        self.buffer = mmap.mmap(-1, 65536)

    def close(self) -> None:
        os.close(self.fd)
        self.buffer.close()

    def _exchange(self, request: bytes) -> list[str]:
        records: list[str] = []
        if self.by_ioctl:
            fcntl.ioctl(self.fd, _IOCTL, request[: _IOCTL_SIZE - 1].ljust(_IOCTL_SIZE, b"\0"))
        else:
            os.write(self.fd, request + b"\0")
        while not records or not records[-1].startswith("end "):
            size = os.readv(self.fd, [self.buffer])
            if size == 0:
                raise OSError(errno.ENOTCONN, os.strerror(errno.ENOTCONN))
            records += map(os.fsdecode, self.buffer[: size - 1].split(b"\0"))
        return records

    def ask(self, request: str) -> list[str]:
        try:
            *records, end = self._exchange(os.fsencode(request))
        except OSError as e:
            if request.startswith("commit "):
                raise UnknownOutcome(f"the mount did not answer the commit: {e.strerror}") from e
            raise Error(f"the mount does not answer: {e.strerror}") from e
        _, number, text = end.split(" ", 2)
        if number == "0":
            return records
        raise _error(int(number), text, [r.split(" ", 2) for r in records])


def _error(code: int, text: str, records: list[list[str]]) -> Error:
    if code == _OUTCOME:
        return UnknownOutcome(text)
    if code == _USAGE:
        return Error(f"{text}: run `paxfs mount --upgrade`")
    if code != _CONFLICT:
        error = Error(text)
        error.is_worth_a_retry = code == _SESSION
        return error
    causes = [r for r in records if r[0] == "cause"]
    conflict = Conflict("; ".join([text] + [r[2] for r in causes]))
    conflict.paths = [r[2] for r in records if r[0] == "conflict"]
    conflict.is_worth_a_retry = all(r[1] != "expired" for r in causes)
    return conflict


def _find_control(directory: Path) -> Path:
    """Returns the control directory of the mount that has `directory`."""
    top, device = directory, directory.stat().st_dev
    while top != top.parent and top.parent.stat().st_dev == device:
        top = top.parent
    try:
        control = top / os.fsdecode(os.getxattr(top, "paxfs.control"))
    except OSError as e:
        if e.errno not in (errno.ENODATA, errno.ENOTSUP):
            raise
    else:
        if not directory.is_relative_to(control):
            return control
    raise Error(f"{directory} is not in a whole paxfs mount, or is in a transaction or a snapshot")


def _attempt(channel: _Channel, view_id: str, view: Path, inode: int, fn: Callable[[Path], _T]) -> _T:
    try:
        # A symlink would lead out of the view.
        if view.resolve() != view or view.stat().st_ino != inode:
            raise Error("the transaction's directory was moved, or is a bind mount")
        result = fn(view)
    except Exception:
        channel.ask(f"validate {view_id}")  # a conflict may be the reason
        raise
    channel.ask(f"commit {view_id}")
    return result


def run(
    directory: str | os.PathLike[str],
    fn: Callable[[Path], _T],
    *,
    retries: int = 10,
    reserve: bool = False,
    read_only: bool = False,
    touch: bool = False,
) -> _T:
    """Calls `fn` with the counterpart of `directory` in a view, commits, and returns its result.

    Only paths below that argument belong to the transaction. `fn` must close the files that it
    writes. If it raises an exception, nothing changes. After a conflict, `fn` runs again, up to
    `retries` times. The other options are those of `paxfs txn`.
    """
    if retries < 0 or (read_only and (reserve or touch)):
        raise ValueError("retries is negative, or read_only comes with reserve or touch")
    inode, directory = os.stat(directory).st_ino, Path(directory).resolve(strict=True)
    control = _find_control(directory)
    verb = "read-only" if read_only else "reserve" if reserve else "begin"
    channel = _Channel(control / "control")
    try:
        channel.ask("version 2")
        tries = 0
        while True:
            began, view_id, tries = time.monotonic(), "", tries + 1
            try:
                view_id = channel.ask(f"{verb} held {Path(sys.argv[0]).name}")[0].split()[1]
                if touch:
                    channel.ask(f"touch {view_id}")
                view = control / "txn" / view_id / "root" / directory.relative_to(control.parent)
                return _attempt(channel, view_id, view, inode, fn)
            except Error as e:
                if not e.is_worth_a_retry or tries > retries:
                    raise
            try:
                channel.ask(f"abort {view_id}")
            except Error:  # the commit has ended the view
                pass
            if tries > 1:  # reservations have not helped
                time.sleep(random.uniform(0, min(10, (time.monotonic() - began) * 2 ** min(tries, 6))))
    finally:
        channel.close()
