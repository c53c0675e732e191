"""list_append.py DIR CLIENT HISTORY: reads lists and appends to them, until SIGTERM.

List K is the file DIR/(K % 5)/K, with a number on each line. The calls are transactions of all modes,
and plain calls. HISTORY is for tests/check/histcheck. The reads of each try count as a transaction of
their own, even if the try loses.
"""

import os
import random
import signal
import sys
import time
from collections import Counter
from pathlib import Path

import paxfs

LISTS = 5
EPOCH_S = 2  # then other lists are used, so that each fits one read


class Client:
    def __init__(self, top: Path, number: int, history: Path) -> None:
        self.top, self.number, self.history = top, number, history.open("w", buffering=1)
        self.ids = 0
        self.counts: Counter[str] = Counter()
        self.open_try: tuple[int, str] | None = None
        self.history.write("paxfs-history 1\n")

    def invoke(self, steps: str, at_ns: int) -> int:
        self.history.write(f"i {self.ids} {self.number} {at_ns} txn {steps}\n")
        self.ids += 1
        return self.ids - 1

    def end(self, op: int, result: str) -> None:
        self.history.write(f"r {op} {time.monotonic_ns()} {result}\n")

    def value(self) -> int:
        return self.number * 10**6 + self.ids

    @staticmethod
    def read(top: Path, key: int) -> str:
        try:
            with open(top / str(key % LISTS) / str(key), "rb", buffering=0) as f:
                data = f.read(65536)
        except FileNotFoundError:
            data = b""
        return f"r {key} [{','.join(data.decode().split())}]"

    @staticmethod
    def append(top: Path, key: int, value: int) -> None:
        with open(top / str(key % LISTS) / str(key), "ab", buffering=0) as f:
            f.write(b"%d\n" % value)

    def plain(self, key: int) -> None:
        value, appends = self.value(), random.random() < 0.5
        op = self.invoke(f"a {key} {value}" if appends else f"r {key}", time.monotonic_ns())
        if appends:
            self.append(self.top, key, value)
        self.end(op, "ok" if appends else f"ok {self.read(self.top, key)}")
        self.counts["plain"] += 1

    def end_try(self, outcome: str) -> None:
        if self.open_try:
            op, steps = self.open_try
            self.end(op, f"ok {steps}" if outcome == "ok" else outcome)
        self.open_try = None

    def transaction(self, keys: list[int], mode: str) -> None:
        began_ns = time.monotonic_ns()
        targets = [] if mode == "read-only" else random.sample(keys, random.randint(0, 2))

        def work(view: Path) -> None:
            self.end_try("failed")
            self.counts["tries"] += 1
            op = self.invoke(" ".join(f"r {k}" for k in keys), began_ns)
            seen = " ".join(self.read(view, k) for k in keys)
            self.end(op, f"ok {seen}")
            if targets:
                appends = " ".join(f"a {k} {self.value()}" for k in targets)
                value, op = self.value(), self.invoke(appends, began_ns)
                self.open_try = (op, f"{seen} {appends}")
                for k in targets:
                    self.append(view, k, value)

        try:
            paxfs.run(self.top, work, retries=3, reserve=mode == "reserve", read_only=mode == "read-only")
            self.end_try("ok")
            self.counts[mode] += 1
        except paxfs.Conflict:
            self.end_try("failed")
        finally:
            self.end_try("unknown")

    def step(self) -> None:
        first = int(time.monotonic() / EPOCH_S) * LISTS
        keys = random.sample(range(first, first + LISTS), 3)
        mode = random.choice(["plain", "plain", "plain", "begin", "begin", "reserve", "read-only"])
        if mode == "plain":
            self.plain(keys[0])
        else:
            self.transaction(keys, mode)


def main() -> None:
    client = Client(Path(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3]))
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    parent = os.getppid()
    while not signal.sigtimedwait([signal.SIGTERM], 0.005) and os.getppid() == parent:
        try:
            client.step()
        except (OSError, paxfs.Error):  # its mount was killed
            client.counts["errors"] += 1
            time.sleep(0.1)
    for name, count in client.counts.items():
        print(name, count)


main()
