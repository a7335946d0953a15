"""The semantic types and their units: those of DTDL 2, and of quantitativeTypes 1 for DTDL 3."""

from typing import Final

# Each row has a kind of unit, the semantic types that take it, and its units.
# A plus marks what DTDL 2 lacks.
_TABLE: Final = """
AccelerationUnit: Acceleration: centimetrePerSecondSquared gForce metrePerSecondSquared;
AngleUnit: Angle Latitude Longitude: degreeOfArc minuteOfArc radian secondOfArc turn;
AngularAccelerationUnit: AngularAcceleration: radianPerSecondSquared;
AngularVelocityUnit: AngularVelocity: degreePerSecond radianPerSecond revolutionPerMinute
    revolutionPerSecond;
ApparentEnergyUnit: +ApparentEnergy: gigavoltAmpereHour kilovoltAmpereHour megavoltAmpereHour
    voltAmpereHour;
ApparentPowerUnit: +ApparentPower: gigavoltAmpere kilovoltAmpere megavoltAmpere millivoltAmpere
    voltAmpere;
AreaUnit: Area: acre hectare squareCentimetre squareFoot squareInch squareKilometre squareMetre
    squareMillimetre;
CapacitanceUnit: Capacitance: farad microfarad millifarad nanofarad picofarad;
Unitless: +Concentration +RelativeDensity RelativeHumidity: +partsPerBillion +partsPerMillion
    +partsPerQuadrillion +partsPerTrillion percent unity;
CurrentUnit: Current: ampere +kiloampere microampere milliampere;
DataRateUnit: DataRate: bitPerSecond bytePerSecond exbibitPerSecond exbibytePerSecond
    gibibitPerSecond gibibytePerSecond kibibitPerSecond kibibytePerSecond mebibitPerSecond
    mebibytePerSecond tebibitPerSecond tebibytePerSecond yobibitPerSecond yobibytePerSecond
    zebibitPerSecond zebibytePerSecond;
DataSizeUnit: DataSize: bit byte exbibit exbibyte gibibit gibibyte kibibit kibibyte mebibit mebibyte
    tebibit tebibyte yobibit yobibyte zebibit zebibyte;
DensityUnit: Density Humidity: gramPerCubicMetre kilogramPerCubicMetre +microgramPerCubicMetre
    +milligramPerCubicMetre;
LengthUnit: Distance Length: astronomicalUnit centimetre foot inch kilometre metre micrometre mile
    millimetre nanometre nauticalMile;
ChargeUnit: ElectricCharge: +ampereHour coulomb +milliampereHour;
EnergyUnit: Energy: +britishThermalUnit electronvolt gigajoule +gigawattHour joule
    +kiloBritishThermalUnit kilojoule kilowattHour megaelectronvolt megajoule +megawattHour
    +milliwattHour +terawattHour +wattHour;
PowerUnit: +EnergyRate Luminosity Power: +britishThermalUnitPerHour +gigajoulePerHour gigawatt
    horsepower +joulePerHour +joulePerSecond +kiloBritishThermalUnitPerHour +kilojoulePerHour
    +kilojoulePerSecond kilowatt kilowattHourPerYear +megajoulePerHour megawatt microwatt milliwatt
    +tonOfRefrigeration watt;
ForceUnit: Force Thrust: newton ounce pound ton;
FrequencyUnit: Frequency: gigahertz hertz kilohertz megahertz +millihertz;
IlluminanceUnit: Illuminance: footcandle lux;
InductanceUnit: Inductance: henry microhenry millihenry;
IonizingRadiationDoseUnit: +IonizingRadiationDose: gray microgray microsievert milligray
    millisievert sievert;
IrradianceUnit: +Irradiance: wattPerSquareMetre;
LuminanceUnit: Luminance: candelaPerSquareMetre;
LuminousFluxUnit: LuminousFlux: lumen;
LuminousIntensityUnit: LuminousIntensity: candela;
MagneticFluxUnit: MagneticFlux: maxwell weber;
MagneticInductionUnit: MagneticInduction: +gauss tesla;
MassUnit: Mass: gram kilogram +massPound microgram milligram slug tonne;
MassFlowRateUnit: MassFlowRate: gramPerHour gramPerSecond kilogramPerHour kilogramPerSecond
    +massPoundPerHour;
PressureUnit: Pressure: bar +decapascal +hectopascal inchesOfMercury inchesOfWater kilopascal
    millibar millimetresOfMercury pascal poundPerSquareInch;
RadioactivityUnit: +Radioactivity: becquerel gigabecquerel kilobecquerel megabecquerel;
ReactiveEnergyUnit: +ReactiveEnergy: gigavoltAmpereReactiveHour kilovoltAmpereReactiveHour
    megavoltAmpereReactiveHour voltAmpereReactiveHour;
ReactivePowerUnit: +ReactivePower: gigavoltAmpereReactive kilovoltAmpereReactive
    megavoltAmpereReactive millivoltAmpereReactive voltAmpereReactive;
ResistanceUnit: Resistance: kiloohm megaohm milliohm ohm;
SoundPressureUnit: SoundPressure: bel decibel;
TemperatureUnit: Temperature: degreeCelsius degreeFahrenheit kelvin;
TimeUnit: TimeSpan: day hour microsecond millisecond minute nanosecond second year;
TorqueUnit: Torque: newtonMetre;
VelocityUnit: Velocity: centimetrePerSecond kilometrePerHour kilometrePerSecond knot metrePerHour
    metrePerSecond milePerHour milePerSecond;
VoltageUnit: Voltage: kilovolt megavolt microvolt millivolt volt;
VolumeUnit: Volume: cubicCentimetre cubicFoot cubicInch cubicMetre fluidOunce gallon litre
    millilitre;
VolumeFlowRateUnit: VolumeFlowRate: +cubicFootPerMinute +cubicMetrePerHour +cubicMetrePerMinute
    +cubicMetrePerSecond +gallonPerHour +gallonPerMinute litrePerHour +litrePerMinute litrePerSecond
    millilitrePerHour +millilitrePerMinute millilitrePerSecond;
"""
_ROWS: Final = [[cell.split() for cell in row.split(":")] for row in _TABLE.split(";")[:-1]]

UNIT_KINDS: Final = tuple(kind for (kind,), _, _ in _ROWS)


def units_by_kind() -> dict[str, tuple[str, ...]]:
    """Returns the units of each kind in the extension. Models hold them in this order."""
    return {kind: tuple(unit.lstrip("+") for unit in units) for (kind,), _, units in _ROWS}


def units_by_type(*, extended: bool) -> dict[str, tuple[str, ...]]:
    """Returns the units of each semantic type: of the extension, or else of DTDL 2."""

    def chosen(words: list[str]) -> tuple[str, ...]:
        return tuple(word.lstrip("+") for word in words if extended or word[0] != "+")

    return {
        semantic_type: chosen(units) for _, types, units in _ROWS for semantic_type in chosen(types)
    }
