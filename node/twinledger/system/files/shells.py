"""Handles how shells pass arguments, and quotes commands for the user's shell."""

import re
import shlex

from twinledger.system.files.platform import is_windows


def expanded(pattern: str) -> list[str]:
    """Returns the files that an argument names. The shells of Windows leave `*` to the program."""
    if not is_windows() or not {"*", "?"} & set(pattern):
        return [pattern]
    import glob  # noqa: PLC0415 - every command imports this module

    return sorted(glob.glob(pattern.replace("[", "[[]"))) or [pattern]  # noqa: PTH207


def for_shell(command: str) -> str:
    """Rewrites a command that `shlex` quoted, so that this platform's shells can read it.

    On Windows that is PowerShell, and also cmd if the quoted words are ordinary names and paths.
    A second call changes nothing.
    """
    if not is_windows():
        return command
    misread = r"""[@,][^\s']*|[^\s']+,(?:[@,][^\s'"]*)?|-\w[^\s'".]*\.[^\s'"]*"""
    words = rf"""(?<!\S)(?:'((?:[^']|'"'"'|'')*)'|"[^"]*"|{misread})(?!\S)"""
    command = re.sub(words, _windows_word, command)
    return f"& {command}" if command.startswith(("'", '"')) else command


def quoted(word: str) -> str:
    """Returns one argument as it is typed in this platform's shells."""
    return for_shell(shlex.quote(word)).removeprefix("& ")


def _windows_word(match: re.Match[str]) -> str:
    if match[1] is None:  # PowerShell drops a bare @name, joins at a comma, and splits -a.b
        return match[0] if match[0].startswith('"') else f'"{match[0]}"'
    text = re.sub(r"""'"'"'|''""", "'", match[1])
    if re.fullmatch(r"(?![~-])[\w.:/\\~-]+", text):
        return text
    if re.fullmatch(r"[\w.:/\\~ ()\[\]&;,=@#+*<>°-]+(?<!\\)", text):
        return f'"{text}"'
    # A typographic apostrophe would end single quotes, and a second call would double it again.
    if re.search(r"[\u2018-\u201b]", text):
        escaped = re.sub(
            r'["$`\u201c-\u201e]', lambda character: f"$([char]{ord(character[0])})", text
        )
        return f'"{escaped}"'
    return "'" + text.replace("'", "''") + "'"
