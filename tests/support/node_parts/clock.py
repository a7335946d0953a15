"""A clock that a test moves by hand."""

from twinledger.server.calls.cpu_quota import CpuQuota


class Clock:
    """Goes on only while somebody waits."""

    def __init__(self) -> None:
        self.now_s = self.waited_s = 0.0

    async def sleep(self, seconds: float) -> None:
        self.now_s += seconds
        self.waited_s += seconds

    def quota(self) -> CpuQuota:
        return CpuQuota(lambda: self.now_s, self.sleep)
