"""The story's input: lots, cars and repairs. Only the first ten characters of a VIN are real."""

import csv
import random
from dataclasses import dataclass
from typing import Final

from twinledger.demos.stage import read_data

BAD_LOT: Final = "lot-B"

# The check digit and the letters of years are those of 49 CFR 565.15.
_WEIGHTS: Final = (8, 7, 6, 5, 4, 3, 2, 10, 0, 9, 8, 7, 6, 5, 4, 3, 2)
_VALUES: Final = dict(
    zip("0123456789ABCDEFGHJKLMNPRSTUVWXYZ", "012345678912345678123457923456789", strict=True)
)
_YEARS: Final = "ABCDEFGHJKLMNPRSTVWXY123456789"
_FIRST_YEAR: Final = 1980


@dataclass(frozen=True, slots=True)
class Car:
    """A car, and the inflator with which it leaves the factory."""

    vin: str
    series: str
    year: int
    inflator: str


@dataclass(frozen=True, slots=True)
class Repair:
    """A change of a car's inflator. With a `donor`, the new one comes out of that wreck."""

    vin: str
    old: str
    new: str
    donor: str | None = None


@dataclass(frozen=True, slots=True)
class Fleet:
    """Everything that happens before the recall. No car is in two repairs."""

    lots: dict[str, list[str]]
    cars: list[Car]
    repairs: list[Repair]

    def affected(self, *, repaired: bool = True) -> set[str]:
        """Returns the cars with an inflator of the bad lot, after or before the repairs."""
        fitted = {car.inflator: car.vin for car in self.cars}
        for repair in self.repairs if repaired else ():
            del fitted[repair.old]
            fitted[repair.new] = repair.vin
        return {fitted[serial] for serial in self.lots[BAD_LOT] if serial in fitted}


def check_digit(vin: str) -> str:
    """Returns the ninth character of a VIN, whatever stands there now."""
    total = sum(
        int(_VALUES[character]) * weight for character, weight in zip(vin, _WEIGHTS, strict=True)
    )
    return "0123456789X"[total % 11]


def inflators_of(lot: str, count: int) -> list[str]:
    """Returns the ids of a lot's inflators."""
    return [f"inflator-{lot.removeprefix('lot-')}{number:02}" for number in range(1, count + 1)]


def make_fleet(*, short: bool) -> Fleet:
    """Returns the same fleet every time. A quarter of each lot are spare parts."""
    letters, size = ("AB", 8) if short else ("ABCDEFGHJKLMPQRSTUVW", 16)
    chance = random.Random(21)  # noqa: S311 - no secret
    lots = {f"lot-{letter}": inflators_of(f"lot-{letter}", size) for letter in letters}
    for_line = [serial for lot in lots.values() for serial in lot[size // 4 :]]
    spares = [serial for lot in lots.values() for serial in lot[: size // 4]]
    chance.shuffle(for_line)
    cars = _cars(for_line)
    donor = next(car for car in cars if car.inflator in lots[BAD_LOT])
    receiver = next(car for car in cars if car.inflator not in lots[BAD_LOT])
    crashed = chance.sample([car for car in cars if car not in (donor, receiver)], len(spares) - 1)
    chance.shuffle(spares)
    repairs = [Repair(car.vin, car.inflator, spares.pop()) for car in crashed]
    repairs.append(Repair(receiver.vin, receiver.inflator, donor.inflator, donor.vin))
    return Fleet(lots, cars, repairs)


def _cars(inflators: list[str]) -> list[Car]:
    kinds = list(csv.DictReader(read_data("parts", "vehicles.csv").decode().splitlines()))
    cars = []
    for number, inflator in enumerate(inflators):
        kind = kinds[number % len(kinds)]
        year = int(kind["year"])
        start = kind["manufacturer"] + kind["descriptor"]
        end = f"{_YEARS[(year - _FIRST_YEAR) % len(_YEARS)]}0{number + 1:06}"  # at the plant "0"
        cars.append(Car(start + check_digit(f"{start}0{end}") + end, kind["name"], year, inflator))
    return cars
