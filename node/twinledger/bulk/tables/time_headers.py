"""Recognizes the words for times in headers, in the languages that loggers and meters write."""

import re
import unicodedata
from functools import lru_cache
from typing import Final

from twinledger.core.ledger.patterns import lazy_pattern

TIME_HEADER: Final = lazy_pattern(
    r"(local |utc )?(t|ts|time|date|date ?[/-]? ?time|(t|time) ?stamp|epoch|zeit|datum|uhrzeit"
    r"|zeitstempel|datum ?/? ?(uhr)?zeit)( ?[(\[].*|[ /-](utc|gmt).*| [mun]?s| local)?"
)
"""Matches a folded header that can mean nothing but the row's time. See also `names_time`."""

DATE_WORDS: Final = lazy_pattern(
    r"\b(date(time|utc|stamp)?|(settlement|read|reading|obs|log)date|\w*datum|fecha|tarih|dato|pvm"
    r"|paivamaara|horodat\w+|дата|日期|日付|日時|年月日|일시|날짜|(yy)?yy ?mm ?dd\w*|dd ?mm ?yy\w*"
    r"|mm ?dd ?yy\w*|yyyymm)\b|^data( (e |i )?(h?ora|czas))?$"
)
_TIME_WORDS: Final = lazy_pattern(
    r"\b((unix|local|start|end)?time(stamp)?|tstamp|epoch|unix|(uhr|orts)?zeit(stempel|punkt|raum)?"
    r"|heure|hora|horario|orario|tiempo|tijd(stip)?|tid(punkt|spunkt)?|aika|czas|cas|zaman|saat"
    r"|время|时间|時間|時刻|시간|hh ?mm( ?ss)?|hr ?mn|hour ?min(ute)?"
    r"|(created|recorded|measured) at|mtu)\b"
    r"|^(t|ts|dt|ora|temps|tempo|klo|clock|utc|gmt|lst|[ecmp][sd]t|me[s]?z|ces?t)$"
)
START_WORDS: Final = lazy_pattern(
    r"\b(start\w*|begin\w*|from|von|ab|anfang|debut|inicio|inizio|desde|van(af)?|fra|fran|od)\b"
)
END_WORDS: Final = lazy_pattern(
    r"\b(end(e|ing|time|date|e?datum|e?(uhr)?zeit)?|stop|to|until|bis|fin|fine|fim|hasta|tot|eind\w*|till?|do)\b"
)
ELAPSED_WORDS: Final = lazy_pattern(
    r"elapsed|duration|relative time|dauer|laufzeit"
    r"|^(seconds|secs?|millis\w*|ms|minutes|x value)$"
)
HOUR_NAMES: Final = (
    "hour|hr|hh|he|stunde|heure|hora|ora|uur|timme|godzina|godz|hodina|saat|tunti|час|時|时"
)
_PARTS: Final = {
    name: part
    for part, names in {
        "year": "year yr yyyy yy jahr jjjj annee an ano anno jaar ar rok yil vuosi год 年",
        "month": "m month mon mo mnth monat mois mes mese maand manad maned miesiac mesic ay kk"
        " kuukausi месяц 月",
        "day": "d day dy dd da dayofmonth tag jour dia giorno dag dzien den gun pv paiva день 日",
        "doy": "doy dayofyear jday julianday yday ddd",
        "hour": f"{HOUR_NAMES.replace('|', ' ')} hh24 hourending hourbeginning hourofday",
        "minute": "minute minutes min mi mn minuto minuut minut minuta dakika 分",
        "second": "second seconds sec ss sekunde sek seconde segundo secondo sekunda saniye 秒",
        "millisecond": "ms msec millisecond milliseconds millis millitm",
        "period": "period periode periodo settlementperiod tradingperiod tradinginterval sp"
        " periodid interval intervall halfhour quarterhour viertelstunde slot ptu isp",
        "zone": "tz tzcd timezone zone zeitzone utcoffset gmtoffset offset fuseau aikavyohyke",
        "mm": "mm",  # the month or the minute
    }.items()
    for name in names.split()
}
_QUALIFIER: Final = lazy_pattern(r"(?i)[(\[].*")
_FILLERS: Final = frozenset({"utc", "gmt", "lst", "local", "no", "number", "delivery", "rtm"})
_ORDER: Final = lazy_pattern(
    r"(?i)(?<![a-z])(?:(?P<ymd>(?:y{1,4}|j{4}|a{4})[-/. ]m{1,3}[-/. ](?:dd?|tt|jj))"
    r"|(?P<dmy>(?:dd?|tt|jj|gg)[-/. ]m{1,3}[-/. ][yjar]{1,4})|(?P<mdy>m{1,3}[-/. ]dd?[-/. ]y{1,4}))"
    r"(?![a-su-z])"
)


@lru_cache(maxsize=4096)
def words(header: str) -> str:
    """Returns the words of a header in lower case and without accents, as in "start date utc"."""
    spaced = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", header[:200]).casefold().replace("\u0131", "i")
    plain = re.sub("[\u0300-\u036f]", "", unicodedata.normalize("NFKD", spaced))
    return " ".join(re.findall(r"[^\W_]+", unicodedata.normalize("NFC", plain)))


def names_time(header: str) -> bool:
    """Returns whether a header speaks of a date or a time. So does "Run time": check the cells."""
    return bool(DATE_WORDS.search(words(header)) or _TIME_WORDS.search(words(header)))


def part_named(header: str) -> str:
    """Returns the part of a time that a header names, such as "year"; empty if none."""
    given = words(_QUALIFIER.sub("", header.lstrip("#([ "))).split()
    return _PARTS.get("".join(word for word in given if word not in _FILLERS), "")


def fraction_digits(header: str) -> int:
    """Returns 3 or 6 if a header may name the milliseconds or microseconds of a time; else 0."""
    rest = DATE_WORDS.sub("", words(header).replace("date time", "date")).strip()
    if rest in ("us", "μs", "usec", "micros", "microsecond", "microseconds"):
        return 6
    return 3 if "millisecond" in (part_named(header), part_named(rest)) else 0


def order_in(text: str, date: str = "") -> str | None:
    """Returns "dmy", "mdy" or "ymd" if a text states one pattern of dates, such as MM/DD/YYYY.

    A pattern with other marks than `date` does not count: something else has written that date.
    """
    marks = set(date).intersection("-/.")
    orders = {match.lastgroup for match in _ORDER.finditer(text) if marks <= set(match[0])}
    return orders.pop() if len(orders) == 1 else None
