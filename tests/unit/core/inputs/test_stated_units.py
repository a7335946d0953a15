"""Readings are converted to their model's unit only where that is certain."""

from contextlib import nullcontext

import pytest

from twinledger.client import LedgerError
from twinledger.core.inputs.dtdl_units import units_by_type
from twinledger.core.inputs.headers import unit_in, unit_under
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.inputs.units import converted, unit_note
from twinledger.core.proofs.wording.units import symbol


@pytest.mark.parametrize(
    ("value", "unit", "model_unit", "expected"),
    [
        (68.9, "°F", "degreeCelsius", 20.5),
        (-40, "degreeCelsius", "degreeFahrenheit", -40),
        (21.5, "C", "degreeCelsius", 21.5),
        (68.9, "F", "degreeCelsius", 20.5),
        (0, "degC", "kelvin", 273.15),
        (2.5, "bar", "kilopascal", 250.0),
        (36, "m³/h", "litrePerSecond", 10),
        (212, "[deg F]", "degreeCelsius", 100),
        (2, "(min)", "second", 120),
        (2, "(min)", "degreeCelsius", 2),
        (7, "lux", "lux", 7),
        (7, "furlong", "", 7),
    ],
)
def test_a_value_is_converted_exactly(value, unit, model_unit, expected) -> None:
    result = converted(value, unit, model_unit)
    assert (result, type(result)) == (expected, type(expected))


@pytest.mark.parametrize(
    ("value", "unit"), [(1, "kelvin"), (1, "furlong"), ("1", "bar"), (True, "bar"), (1e300, "bar")]
)
def test_anything_else_is_refused(value, unit) -> None:
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        converted(value, unit, "pascal")


@pytest.mark.parametrize(("unit", "model_unit"), [("C", "coulomb"), ("F", "farad")])
def test_c_and_f_are_only_temperatures(unit: str, model_unit: str) -> None:
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        converted(1, unit, model_unit)


@pytest.mark.parametrize(
    ("header", "model_unit", "expected", "note"),
    [
        ("ΔT [K]", "degreeCelsius", 41, "as a difference"),
        ("delta T in K", "degreeFahrenheit", 73.8, "as a difference"),
        ("Diffuser in F", "degreeCelsius", 5, "from degreeFahrenheit"),
        ("T [°F] avg", "degreeCelsius", 5, "from"),
        ("Density at 15 °C avg", "gramPerCubicMetre", 41, ""),
        ("Level in A", "metre", 41, "a label"),
        ("flow (A)", "litrePerSecond", 41, "a label"),
        ("Capacity (F)", "millifarad", 41_000, "from farad"),
    ],
)
def test_a_header_is_read_by_its_models_quantity(header, model_unit, expected, note) -> None:
    assert converted(41, unit_in(header), model_unit) == expected
    assert note in unit_note(unit_in(header), model_unit)


def test_a_letter_of_the_right_quantity_is_never_dropped_as_a_label() -> None:
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        converted(1, unit_in("Power (W)"), "horsepower")


@pytest.mark.parametrize(
    ("model_unit", "expected", "headers"),
    [
        ("ampere", 0.005, "Current [mA] (A); Phase [A] current [mA]; I (A) [mA]; I in mA (A)"),
        ("milliampere", 5, "Phase (A) current; [A] current; Pump [P1] current; I[2] avg"),
        ("degreeCelsius", -15, "T [°F] (min); T °F (C); T 1 °F avg; T_°F_max; Zone [C] temp (F)"),
        ("second", 5, "Cycle time [s] (min); Pump(s) runtime [s]; Cycle time [s] (sec)"),
        ("hour", 5, "Pump(s) runtime; Time in day mode"),
        ("metre", 0.005, "Level [mm] (in); Level (mm) in A; Level [mm] at 20 °C; [PLC] x [mm]"),
        ("kilowatt", 0.005, "Power [W] L1; P(W) L1; P (W) (A); P [W] heater; P in W (max)"),
        ("volt", 5, "Feeder [A] voltage; U (V) (C); U (A) (min); U [L1] [V]; U [L1] (V)"),
    ],
)
def test_a_label_never_beats_the_unit_of_a_header(model_unit, expected, headers) -> None:
    for header in headers.split("; "):
        assert converted(5, unit_in(header), model_unit) == expected, header


@pytest.mark.parametrize(
    ("header", "model_unit"),
    [
        ("T [°C] [°F]", "degreeCelsius"),
        ("Cycle time (s) (min)", "second"),
        ("Cycle time [s] [min]", "second"),
        ("p [psig] (min)", "bar"),
        ("Flow [Nm3/h] avg", "litrePerSecond"),
        ("Energy [kWh] (d)", "second"),
    ],
)
def test_a_header_with_a_doubtful_unit_is_refused(header, model_unit) -> None:
    with pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        converted(5, unit_in(header), model_unit)


@pytest.mark.parametrize(
    ("expected", "note", "headers"),
    [
        (5, "as a difference", "dT_supply [K]; dT1 [K]; delta_T_1 [K]; temp_delta [K]; Tdiff [K]"),
        (5, "as a difference", "Temp diff [K]; Spread [K]; Spreizung [K]; Superheat [K] (min)"),
        (5, "as a difference", "T [ΔK]; T (ΔK); T [∆K] avg; T in ΔK; coilDeltaT [K]; T_DIFF [K]"),
        (25 / 9, "as a difference", "T [Δ°F]; T Δ°F; Subcooling (F) (min)"),
        (5, "as a difference", "T [delta K]; Lift [delta_K]; Temperature difference coil [K]"),
        (-15, "as a temperature", "T [°F] avg; SUPERHEATER [°F]; Spreader [°F]; Cardiff [°F]"),
        (-15, "as a temperature", "feedTemp [°F]; coldT [°F]; Superheated steam [°F]; Stadt [°F]"),
        (-268.15, "as a temperature", "T [abs K]; Lift [abs K]; Temp diff [abs K]"),
    ],
)
def test_a_temperature_is_named_as_a_difference_or_with_its_offset(expected, note, headers) -> None:
    for header in headers.split("; "):
        assert converted(5, unit_in(header), "degreeCelsius") == expected, header
        assert note in unit_note(unit_in(header), "degreeCelsius"), header


@pytest.mark.parametrize(
    "header",
    ["Lift [K]", "Pinch (K)", "Temp rise [°F]", "Delta plant T [°F]", "Differential oil temp (F)"],
)
def test_a_temperature_that_may_be_a_difference_is_refused_where_that_matters(header) -> None:
    with pytest.raises(LedgerError, match=r"'abs (\S+)' or 'delta \1'"):
        converted(5, unit_in(header), "degreeCelsius")
    assert converted(5, unit_in(header), read_unit(unit_in(header))) == 5


def test_every_symbol_that_a_page_prints_is_read_as_its_unit() -> None:
    for name in set().union(*units_by_type(extended=True).values()) - {"unity"}:
        for header in (f"x ({symbol(name)})", f"x [{symbol(name)}]"):
            assert unit_in(header), header
            assert (converted(5, unit_in(header), name), unit_note(unit_in(header), name)) == (
                5,
                "",
            )


@pytest.mark.parametrize(
    ("header", "model_unit", "expected"),
    [
        ("R (kΩ)", "ohm", 5000),
        ("I (uA)", "milliampere", 0.005),
        ("p (MPa)", "bar", 50),
        ("p (KPA)", "bar", 0.05),
        ("p [barg]", "bar", 5),
        ("Power (Watts)", "kilowatt", 0.005),
        ("Depth in meters", "centimetre", 500),
        ("Valve (MV)", "percent", 5),
        ("Voltage (SEC)", "volt", 5),
        ("Range [nm]", "nauticalMile", 5),
        ("T (deg)", "degreeCelsius", 5),
        ("Tank (L)", "litre", 5),
        ("Tank (L)", "cubicMetre", None),
        ("Power phase (W)", "kilowatt", None),
        ("ac_power_kw_1137", "watt", 5000),
        ("Power (in kW)", "watt", 5000),
        ("Power, kW (min)", "watt", 5000),
        ("Power (kW AC)", "watt", None),
        ("T (degrees F)", "degreeCelsius", -15),
        ("v [Meters/Second]", "kilometrePerHour", 18),
        ("temp_f", "degreeCelsius", None),
        ("zone_f", "degreeCelsius", 5),
        ("bus bar temp", "degreeCelsius", 5),
        ("level_in", "metre", 5),
        ("temp_deg_c_avg", "degreeCelsius", 5),
        ("power_mw", "megawatt", 5),
        ("power_mw", "kilowatt", None),
        ("wind_km_h", "metrePerSecond", None),
        ("pressure_barg", "millibar", None),
        ("P/kW", "watt", None),
        ("tempF", "degreeCelsius", None),
        ("Voltage (MV)", "kilovolt", None),
        ("v [m s-1]", "kilometrePerHour", 18),
        ("q [m3/hr]", "litrePerHour", 5000),
        ("p (psig)", "bar", None),
        ("p (atm)", "bar", None),
        ("Energy (MWH)", "kilowattHour", None),
        ("Q (MVAR)", "voltAmpereReactive", None),
    ],
)
def test_a_rare_spelling_in_a_header_is_not_dropped(header, model_unit, expected) -> None:
    with nullcontext() if expected else pytest.raises(LedgerError, match="UNIT_MISMATCH"):
        assert converted(5, unit_in(header), model_unit) == expected


def test_a_word_that_names_something_else_makes_no_difference_of_a_value() -> None:
    assert converted(212, unit_under("differenzdruck/temperatur", "°F"), "degreeCelsius") == 100
    for path in ("hysteresisController/setpoint", "deadbandHigh", "dT/in_t"):
        with pytest.raises(LedgerError, match="may be a temperature or a difference"):
            converted(212, unit_under(path, "°F"), "degreeCelsius")
        assert converted(212, unit_under(path, "abs °F"), "degreeCelsius") == 100
