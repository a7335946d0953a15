"""Finds the code page of a text that is not Unicode, by how its words are spelled in each.

Nearly any bytes are valid CP1252, so validity shows nothing. But Czech read as CP1252 gives words
such as "Èerpadlo", which no western language spells. A text is CP1252 if it has no such word, or if
no other code page reads it better. It is in another one if that is proved: by a known word, or by
several words that only this code page spells well. Otherwise its user is asked.
"""

# ruff: noqa: RUF001 - letters that look like others are the subject

import re
from codecs import BOM_UTF8
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import pairwise
from typing import Final, NamedTuple

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.table import quoted
from twinledger.core.ledger.errors import LedgerError

WESTERN: Final = "cp1252"
"""What Windows writes in western Europe and the Americas."""
MIXED: Final = "utf-8+"
"""Before a code page, it stands for UTF-8 with some words in that code page."""
_WORDS_MAX: Final = 300
_WORD_BYTES_MAX: Final = 200
_WORDS_OF_PROOF: Final = 4
_ANSWERS_MAX: Final = 4
_OTHER_SCRIPT: Final = rb"(?:([\x80-\xff])(?!\1)){4}"
_NUMBER_SIGN: Final = rb"[\xc8\xe8](?<![\x40-\xff].)\."
"""Only its point tells the Czech "č." from the Italian "è"."""
_TO_SPACES: Final = bytes.maketrans(bytes(range(0x40)), b" " * 0x40)
"""Higher bytes may be the second half of an East Asian character."""


class _Language(NamedTuple):
    """Its letters, and a pattern of what it never spells. V is a vowel there, and C a consonant."""

    letters: str
    never: str = "(?!)"


_ICELANDIC: Final = _Language(
    "a-záðéíóúýþæöø", "^ð|[þjø]$|...[áæ]$|[cqwz]|þ(?![rvj]|V)|Vþi|V[æø]|[æø]V"
)
_WEST: Final = (
    _Language("a-zäöüßé", "^ß"),
    _Language("a-zåäöé"),
    _Language("a-zšž", "[šž](?!V|[kptv]|$)"),  # in names
    _Language(
        "a-zæøåé",
        "(?<!^u)(?<=V)(?!ø[jky]|ænd|øst)[æø]|[æø][aiouæøz]|(?<![sjlrnmbk])[æø]e"
        "|.[^sjdnrb]ø$|(?<!tr|kn)æ$",
    ),
    _Language(  # French and Dutch
        "a-zàâçéèêëîïôöùûüœ",
        "à.|(?<=[^jlç])à|â(?!t[eiroé]|ch|bl|[gmnlcp][eé]|qu|ts?$)|ç(?![aouâ])|œ(?![uid])"
        "|è(?!C[rlhnu]?es?$|Cr?e|s$)|([aeéyz]|[jo]u)è|^è(?!r)|(?<!g)ièn|iê|ï$"
        "|ê(?![mlvq]|ch|[np][eéê]|t([eés]|re|$))"
        "|(?<!V)[ëï]|î(?![tnlm]|ch)|(?<=[^aobgd])î|(?<!o)ù|ù."
        "|(?<![oq])(?<!br|fl)û(?!ts?$|re?s?$|ret|ment|ch)(?<!^dû)",
    ),
    _Language("a-záéíóúüñ", "ñ(?!V)|Cñ"),
    _Language(  # Portuguese
        "a-záàâãçéêíóôõúü",
        ".à|à[^sq]|â(?![mn])|(?<!nh|rm|[aí][çm])ã(?![oe])|õ(?!e[sm]?$)|ç(?![aouãõáâóôú])"
        "|(?<!oc|qu)ê(?![mx]|s$|n[cdeit])|(?<!C)ê[^n]",
    ),
    _Language(  # Italian
        "a-zàèéìòù",
        "[àèìòù].|(?<!cio)(?<=V)è|(?<!ed|rd|os|rl)(?<!^[sld])ì|[aeoy]ò|(?<![igt])(?<!men)ù",
    ),
    _Language(  # Catalan
        "a-zàçèéíïòóúü",
        "(^|[aeouyzàéíóú])[èò](?![px])|[àèò](?!ix)V|[èò]$|i[èò](?!nc|[dlr])|ç(?![aoó]|$)|Cï|ï$|k",
    ),
)
_ESTONIAN: Final = _Language("a-zäöüõšž", "õ$")
_CENTRAL: Final = (
    _Language("a-záčďéěíňóřšťúůýž", "(?<!C)[ěůý]|CřC"),
    _Language("a-záäčďéíĺľňóôŕšťúýž", "(?<!C)[ĺŕý]|[ĺŕ](?!C)|ľ[eií]"),
    _Language("a-ząćęłńóśźż", "^[ąęń]|[ćńśź]V|[aeouy][ąę]|v"),
    _Language("a-záéíóöőúüű"),
    _Language("a-zčćđšž", "C[ćđ]C|[qwxy]"),
    _Language("a-zăâîşţ", "[kqwy]"),
    _WEST[0],
)
_TURKISH: Final = (_Language("a-zçğıöşüâî", "(?<!V)ğ|[aeıioöuü]ı|ı[aeıioöuü]"),)
_BALTIC: Final = (
    _Language("a-ząčęėįšųūž", "[qwx]|[ęų]V|ų."),
    _Language("a-zāčēģīķļņšūž", "[qwxy]|[āēīū]V"),
    _ESTONIAN,
)
_CYRILLIC: Final = (_Language("а-џґ", "^[ьы]|[^аеиоуыэюяёіїєъ]{6}"),)
_GREEK: Final = (_Language("ΐά-ώ", "ς.|[άέήίόύώ].*[άέήίόύώ]"),)
_CHINESE: Final = (_Language("a-z\u4e00-\u9fff", "[a-z][^a-z][a-z]|^[^a-z][a-z]|[a-z][^a-z]$"),)
_JAPANESE: Final = (_Language("a-z々\u3041-\u30ff\u4e00-\u9fff", _CHINESE[0].never),)
_PAGES: Final = {
    WESTERN: ("Western", _WEST),
    "cp1250": ("Central European", _CENTRAL),
    "cp1254": ("Turkish", _TURKISH),
    "cp1257": ("Baltic", _BALTIC),
    "iso8859-2": ("Central European, ISO", _CENTRAL),
    "cp850": ("Western, DOS", _WEST),
    "cp852": ("Central European, DOS", _CENTRAL),
    "cp857": ("Turkish, DOS", _TURKISH),
    "mac-roman": ("Western, Mac", _WEST),
    "cp1251": ("Cyrillic", _CYRILLIC),
    "cp1253": ("Greek", _GREEK),
    "cp866": ("Cyrillic, DOS", _CYRILLIC),
    "koi8-u": ("Cyrillic, KOI8", _CYRILLIC),
    "cp932": ("Japanese", _JAPANESE),
    "gbk": ("Chinese, simplified", _CHINESE),
    "cp949": ("Korean", (_Language("a-z가-힣", _CHINESE[0].never),)),
    "cp950": ("Chinese, traditional", _CHINESE),
    "euc_jp": ("Japanese, EUC", _JAPANESE),
    "cp1255": ("Hebrew", (_Language("\u05d0-\u05ea"),)),
    "cp1256": ("Arabic", (_Language("\u0621-\u06d2"),)),
}
"""Of those that read a text equally well, the first is the likeliest."""
_KNOWN_WORD: Final = (
    "дата|время|температур|значени|наименован|ημερομην|θερμοκρασ|日時|日付|時刻|時間|年月日|温度"
    "|気温|时间|日期|名称|溫度|일시|날짜|시간|온도|sıcaklı|basınç|hőmérs|wartość|wilgotność|ciśnien"
)
_NOT_TURKISH: Final = (
    "[áéíóúæø]|(?<!V)þ[rvj]|[rfg]ð|[aou]ði|[eiö]ð[ua]|ýC+o|ýC+in?g?\\b|[iö]ð\\b|(au|e[iy])ð"
)
"""Icelandic has ð, þ and ý where Turkish has ğ, ş and ı. Turkish vowels harmonize."""
_RARE_IN_WEST: Final = (
    "^è[.]|è[jk]|(?<![glmcsrp])èn(?![ct])(?<![zthdv]èn)(?<!toluèn)"
    "|èn[aiíoáé]|èl[ao]|[nlrua]è$|æ[ei]n?[aeio]?$|[æø]en[aeio]|åb[ko]"
    "|ý(?!st)|^með|reð|eða|aðiv|[a-z]{3}[³¹][^\\W_]|(?<!ir)mã(?![oe])"
    "|(?<!vir)(?<!oven)(?<!vi)(?<!ban)(?<!can)tù|^èr(?!es?$)|[ou]è[bl]|mèe|mø(e|el[aio]?)$|øeh|[aeo]ïa[rlk]|ï(uj|ov)"
    "|[bh][uo]ïte|àtv|ståp(?!l)|êli|(j|kr)êt|^æw|[óy]s³|s³ó|vrð|mlað|[ií]ðao"
    "|ði[aou]|ð[kí]|ðt[iu]|(ij|k|[vky]im|[gt]um|ing)à|àj|[oi]jø|...[kvtjd]æs$|[eit]ná$"
    "|...[^g]âts?$|.âm$|jâ|ï[iu]|[st]ç$|dît"
)
"""Possible in the west, but more often č, ć, ř, đ, ł, ă or ı, as in "è. 1" and "toèke"."""
_ONLY_WESTERN: Final = (
    "zène|sûre|châss|pâtur|vêt[iu]|[rp]rêt|gêna|uyère|[cp][êè]uti|què$|òxid|àuli|[nr]iør|[rgst]iøs|neær"
    "|pæis|æolog"
)
"""Parts of western words that break the rules of their languages."""
_UNCERTAIN: Final = "not UTF-8, and its encoding is not certain"
_SIGN: Final = (
    r"[°º](?=[CFKNSEWO]|[cf]\b)(?<![A-Z]{2}º)(?![A-Z]{3})|°|[µμ](?=[a-zA-ZΩ]{0,4}\b)"
    r"|(?:(?<=[mMsR])|(?<=ft|in))[²³](?![aeouy])|(?<![^\W\d_])[a-ik-rt-zA-Z]?[¹²³ºª¼½¾](?![^\W\d_])"
    r"|²|(?<=\w)[’´·–—](?=\w)|[\xa0\xad℃℉\u3000-\u3004\u3008-\u301f・\uff01-\uff5e]"
    r"|(?<!\w)(?:[„“‘«»€§±×Ø–—•…](?![^\W\d_A-Z])|ø\b|[„“‘«]|[¿¡](?=[A-Z][^\WA-Z])|£(?=[kmM]?\b))"
    r"|[”“’»«®™€…‰×–—´](?!\w)|(?<!\w)[£¥¢©÷·†¶¤¦¬](?!\w)"
)
"""The signs of units and of punctuation, each where it belongs."""


class _Reading(NamedTuple):
    """The words of a text in one code page. The best reading sorts first."""

    lacks_known_word: bool
    faults: int
    faults_in_one_language: int
    rank: int
    page: str
    words: list[str]
    odd: list[int]


def code_page_of(pieces: Iterable[bytes], name: str, line: int = 0) -> str:
    """Returns the code page of a text, or raises FILE_AMBIGUOUS with a word in the likely ones."""
    words = _words(pieces)
    in_utf8 = [word for word in words if "\ufffd" not in word.decode(errors="replace")]
    if len(in_utf8) == len(words):
        return "utf-8"
    western = _reading(WESTERN, words)
    if not western.faults_in_one_language and not in_utf8:
        if rivals := _rivals(words):
            example = next(i for i, word in enumerate(rivals[0].words) if word != western.words[i])
            raise _question(name, line, _UNCERTAIN, [*rivals, western], example)
        return WESTERN
    best, *others = readings = _readings(words)
    example = max(western.odd or [0], key=lambda i: best.words[i] != western.words[i])
    mixed = [word for word in in_utf8 if re.search(rb"[\xc2-\xc5\xe2]", word)]
    if mixed and (best.faults or 2 * len(mixed) >= len(words)):
        rest = _readings([word for word in words if word not in in_utf8])
        problem = f"not UTF-8, although {quoted(mixed[0])} is"
        raise _question(name, line, problem, rest[:_ANSWERS_MAX], 0, MIXED)
    if "\ufffd" not in "".join(western.words) and _is_western(western, readings, words):
        return WESTERN
    if _is_proved(best, others, western):
        return best.page
    likely = [reading for reading in readings if reading.faults <= best.faults + len(words) // 10]
    likely = likely[:_ANSWERS_MAX]
    likely += [
        reading for reading in readings if reading.words == western.words and reading not in likely
    ]
    if len(likely) == 1 and not best.faults_in_one_language and len(words) >= _WORDS_OF_PROOF:
        return best.page
    if not any(re.search(rb"[\x80-\xff].?[\x80-\xff]", word) for word in words):
        # A stray byte makes an East Asian character with nearly any letter after it.
        likely.sort(key=lambda reading: sum(map(len, reading.words)) < sum(map(len, words)))
    example = max(
        [example, *range(len(words))], key=lambda i: len({reading.words[i] for reading in likely})
    )
    raise _question(name, line, _UNCERTAIN, likely, example)


def decoded(raw: bytes, encoding: str) -> str:
    """Decodes bytes, also in a `MIXED` encoding. It raises as `bytes.decode` does."""
    if not encoding.startswith(MIXED):
        return raw.decode(encoding)

    def in_utf8(word: re.Match[bytes]) -> bytes:
        try:
            return word[0].decode().encode()
        except UnicodeError:
            return word[0].decode(encoding.removeprefix(MIXED)).encode()

    return re.sub(rb"[\x80-\xff][\x40-\xff]*", in_utf8, raw.removeprefix(BOM_UTF8)).decode()


def _rivals(words: Sequence[bytes]) -> list[_Reading]:
    """Returns the flawless readings of a text that passes for CP1252, but not plainly."""
    texts = {i: word.decode(WESTERN, "replace") for i, word in enumerate(words)}
    rare = [i for i, text in texts.items() if re.search(_RARE_IN_WEST, text.lower())]
    readings = (_reading(page, words) for page in ("cp1250", "cp1254", "cp1257") if rare)
    rivals: dict[tuple[str, ...], _Reading] = {}
    for reading in readings:
        if not reading.faults_in_one_language and any(reading.words[i] != texts[i] for i in rare):
            rivals.setdefault(tuple(reading.words), reading)
    return list(rivals.values())


def _is_western(western: _Reading, readings: Sequence[_Reading], words: Sequence[bytes]) -> bool:
    """Returns whether a text is CP1252 although it has odd words, or several languages."""
    rivals = [reading for reading in readings if reading.words != western.words]
    if not western.odd:
        return all(rival.faults_in_one_language for rival in rivals)
    (same,) = (reading for reading in readings if reading.words == western.words)  # Slovak, perhaps
    run = rb"[\x80-\xff]{2}" if 2 * same.faults > len(words) else _OTHER_SCRIPT
    is_other_script = any(re.search(run, words[index]) for index in same.odd)
    return not is_other_script and all(
        rival[:2] >= western[:2] or rival[:2] > same[:2] for rival in rivals
    )


def _is_proved(best: _Reading, others: Sequence[_Reading], western: _Reading) -> bool:
    if not best.lacks_known_word:
        return all(other[:2] > best[:2] for other in others)
    is_latin = _PAGES[best.page][1] in (_WEST, _CENTRAL, _TURKISH, _BALTIC)
    is_alone = all(other.faults_in_one_language > 1 for other in others)
    is_flawless = not best.faults_in_one_language
    return is_latin and is_flawless and is_alone and western.faults >= _WORDS_OF_PROOF


def _question(
    name: str, line: int, problem: str, readings: Sequence[_Reading], example: int, prefix: str = ""
) -> LedgerError:
    words = {
        reading.page: quoted(reading.words[example]) for reading in readings[: _ANSWERS_MAX + 1]
    }
    advice = ", or ".join(f"--encoding {prefix}{page} for {word}" for page, word in words.items())
    answers = [
        FileAnswer(f"{word} ({_PAGES[page][0]})", {"encoding": prefix + page})
        for page, word in words.items()
    ]
    doubts = Doubts(name)
    doubts.add(f"{problem}: add {advice}", "encoding", line=line, answers=answers)
    return doubts.error()


def _words(pieces: Iterable[bytes]) -> list[bytes]:
    """Returns the first words beyond ASCII, and each later one that has a new byte."""
    words: dict[bytes, None] = {}
    seen = bytes(range(0x80))
    for piece in pieces:
        if piece.isascii() or (len(words) >= _WORDS_MAX and not piece.translate(None, seen)):
            continue
        words |= dict.fromkeys(re.findall(_NUMBER_SIGN, piece))
        for word in dict.fromkeys(piece.translate(_TO_SPACES).split()):
            new = bytes(set(word.translate(None, seen)))
            is_wanted = len(words) < _WORDS_MAX and len(word) <= _WORD_BYTES_MAX
            if new or (is_wanted and not word.isascii()):
                words[word], seen = None, seen + new
    return list(words)


def _readings(words: Sequence[bytes]) -> list[_Reading]:
    """Returns the valid readings that differ, the best first. The pages of DOS read any byte."""
    distinct: dict[tuple[str, ...], _Reading] = {}
    for reading in sorted(_reading(page, words) for page in _PAGES):
        if not any("\ufffd" in word for word in reading.words):
            distinct.setdefault(tuple(reading.words), reading)
    return list(distinct.values())


def _reading(page: str, raw: Sequence[bytes]) -> _Reading:
    words = [word.decode(page, "replace") for word in raw]
    text = _lower(" ".join(word[:_WORD_BYTES_MAX] for word in words))
    languages: list[_Language] = list(_PAGES[page][1])
    if page == WESTERN:  # these two look like Turkish and Hungarian, unless something else shows
        is_icelandic = _pattern(_NOT_TURKISH).search(text) and not re.search("[çü]", text)
        if is_icelandic:
            languages.append(_ICELANDIC)
        if "ä" in text:
            languages.append(_ESTONIAN)
    parts = [_parts(word[:_WORD_BYTES_MAX]) for word in words]
    if page == WESTERN:  # the letters of another script may all look like signs
        parts = [
            ["?"] if re.search(_OTHER_SCRIPT, a) else b for a, b in zip(raw, parts, strict=True)
        ]
    misfits = [
        {i for i, word in enumerate(parts) if not all(_spells(language, part) for part in word)}
        for language in languages
    ]
    odd = sorted(set.intersection(*misfits))
    is_known = re.search(_KNOWN_WORD, text) and 2 * len(odd) <= len(words)
    has_inner_capital = any(re.search("[a-z][À-Þ]", word) for word in words)
    rank = list(_PAGES).index(page)
    if has_inner_capital:
        rank += len(_PAGES)
    return _Reading(not is_known, len(odd), min(map(len, misfits)), rank, page, words, odd)


def _parts(word: str) -> list[str]:
    """Returns the runs of letters that are not all ASCII, with any sign that is out of place."""
    word = re.sub(r"(?<=\w[a-zß-ÿ])(?=[A-ZÄÖÜÅØÉ][a-zß-ÿ])|[.@\[-`{-~]", " ", word)  # camelCase
    return [part for part in re.sub(_SIGN, " ", word).split(" ") if not part.isascii()]


def _spells(language: _Language, word: str) -> bool:
    for index, (left, right) in enumerate(pairwise(word)):
        is_rising = left.islower() and right.isupper() and left != "ß"
        if is_rising and not (right.isascii() and (index or left.isascii())):
            return False
    lower = _lower(word)
    if language in _WEST and re.search("[^a-z]{4}|^[^a-z]{3}$", lower):
        return False
    has_letters = _pattern(f"[{language.letters}]+").fullmatch(lower)
    is_excepted = language in _WEST and _pattern(_ONLY_WESTERN).search(lower)
    return bool(has_letters and (is_excepted or not _pattern(language.never).search(lower)))


def _lower(text: str) -> str:
    return text.replace("İ", "i").lower()


@cache
def _pattern(text: str) -> re.Pattern[str]:
    vowels = "aeiouàáâãäåæéêëíîïóôõöúûüýıěůąęőűăėįųūāēī"
    return re.compile(text.replace("V", f"[{vowels}y]").replace("C", rf"[^\W{vowels}y]"))
