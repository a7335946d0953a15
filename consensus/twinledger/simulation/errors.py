"""The error with which a simulation fails."""


class InvariantBroken(Exception):  # noqa: N818 - named as the thing it reports
    """An invariant that must hold in every world was violated.

    `report` contains what is needed to debug it: the seed, the knobs and the last events.
    """

    def __init__(self, name: str, detail: str) -> None:
        """Takes the invariant's fixed `name` and a `detail` that says which node broke it where."""
        super().__init__(f"{name}: {detail}")
        self.name = name
        self.detail = detail
        self.report = ""

    def __str__(self) -> str:
        """Returns the full report, so that any test runner prints it."""
        return f"{self.name}: {self.detail}\n{self.report}".rstrip()
