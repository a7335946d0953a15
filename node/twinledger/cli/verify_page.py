"""The page that `twinledger verify --html` writes: one file to print, with nothing to load."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256
from html import escape
from importlib.metadata import version
from pathlib import PurePath
from typing import Final

from twinledger.core.ledger.untrusted import legible
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.wording.phrases import listing, moment, name

BEGINNING: Final = "<!doctype html>\n<!-- Written by twinledger verify. -->\n"
"""Every page begins with this, so that the command can tell its own pages from other files."""

_HEADLINE_CHARACTERS_MAX: Final = 240
# No green and no tick: the proven statement may be that something was rejected.
_STYLE: Final = """
@page { size: A4; margin: 16mm 20mm 18mm;
  @bottom-left { content: "Proof file SHA-256 FINGERPRINT"; font: 7pt sans-serif; color: #555 }
  @bottom-right { content: counter(page) " / " counter(pages); font: 7pt sans-serif; color: #555 } }
html { font: 16px/1.45 system-ui, "Helvetica Neue", Arial, sans-serif;
  color: #1a1d21; background: #fff }
body { max-width: 46rem; margin: 3rem auto; padding: 0 1.5rem; overflow-wrap: anywhere }
header { display: flex; flex-wrap: wrap; justify-content: space-between; align-items: baseline;
  gap: 0 1rem; padding-bottom: .5rem; border-bottom: 2px solid #1e3a5f }
header b { color: #1e3a5f; letter-spacing: .08em; text-transform: uppercase }
h1 { font: 1.65rem/1.3 Georgia, "Times New Roman", serif; margin: 1.5rem 0 .6rem }
h1.long, h1 + p { font: 1.15rem/1.4 Georgia, "Times New Roman", serif }
h2 { font-size: 1rem; margin: 1.35rem 0 .4rem; padding-bottom: .2rem;
  border-bottom: 1px solid #c9ced4; break-after: avoid }
p, ul { margin: .5rem 0 }
ul { padding-left: 1.2rem }
li { margin: .2rem 0 }
li, tr, section { break-inside: avoid }
table { width: 100%; border-collapse: collapse }
th, td { padding: .15rem 0; text-align: left; vertical-align: baseline }
th { width: 9rem; padding-right: 1rem; font-weight: 600 }
.note, header span { color: #50565e; font-size: .875rem }
.blank { border-bottom: 1px dotted #50565e }
.quoted { background: #eef0f3; font-style: italic }
code, pre { font: .85rem/1.45 ui-monospace, Menlo, Consolas, monospace }
pre { margin: .5rem 0; white-space: pre-wrap }
pre.command { padding: .5rem .7rem; border: 1px solid #c9ced4 }
.details { padding: 0; list-style: none; font: .78rem/1.4 ui-monospace, Menlo, Consolas, monospace }
.details li { margin: 0; padding-left: 2em; text-indent: -2em; break-inside: auto }
@media (max-width: 34rem) { th { width: 6rem } }
@media print { html { font-size: 9pt } body { max-width: none; margin: 0; padding: 0 } }
"""


@dataclass(frozen=True, slots=True)
class InputFile:
    """A file that the command read: its name as it was given, and its bytes."""

    path: str
    raw: bytes

    @property
    def label(self) -> str:
        """Its name without the folders, which are nobody's business on a page that is passed on."""
        return PurePath(self.path).name

    @property
    def sha256(self) -> str:
        """Its SHA-256 in hex."""
        return sha256(self.raw).hexdigest()


@dataclass(frozen=True, slots=True)
class Inputs:
    """The inputs of a check: the proof, what the reader trusts, perhaps a recovery or samples."""

    proof: InputFile
    chain_id: bytes | None
    head: InputFile | None
    recovery: InputFile | None
    samples: InputFile | None = None


def render(proven: Proven, inputs: Inputs, details: Sequence[str], now_us: int) -> str:
    """Returns the page for a proof that was verified at this time, with its technical details."""
    summary, overview = proven.summary, proven.overview
    headline, signed, *rest = overview
    style = _STYLE.replace("FINGERPRINT", inputs.proof.sha256)
    size = ' class="long"' if len(headline) > _HEADLINE_CHARACTERS_MAX else ""
    technical = "\n".join(f"<li>{_text(line)}</li>" for line in details)
    # At the end, so that signers and limits stay on the first sheet.
    end = "" if summary == overview else f"<h2>The statement in full</h2>\n{_list(summary)}\n"
    return f"""{BEGINNING}<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Check of the proof {_text(name(inputs.proof.label))}</title>
<style>{style}</style>
</head>
<body>
<header><b>{"Proven statement" if proven.is_complete else "Proven in part"}</b>
<span>Checked on {moment(now_us)} with twinledger {_text(version("twinledger"))}</span></header>
<h1{size}>{_sentence(headline)}</h1>
<p>{_sentence(signed)}</p>
{_list(rest)}
<p class="note">The ledger is a record that several companies keep together. A twin is its entry for
one physical thing. A name of the form company/name is a signing key that this company registered.
Text in quotation marks is quoted from the ledger.</p>
<section><h2>Who signed this ledger state</h2>
{_table((member, _text(words)) for member, words in proven.signatures)}
<p class="note">{_text(proven.quorum_sentence)}</p></section>
<section><h2>What this does not prove</h2>
{_list(proven.not_proven)}</section>
<section><h2>What was trusted</h2>
{_trust_section(proven, inputs)}</section>
<section><h2>How to check it again</h2>
{_again(proven, inputs)}</section>
{end}<h2>Technical details</h2>
<ul class="details">
{technical}
</ul>
</body>
</html>
"""


def _trust_section(proven: Proven, inputs: Inputs) -> str:
    sources = []
    if inputs.chain_id is not None:
        sources.append("entered the chain id")
    if inputs.head is not None:
        sources.append(f"supplied the earlier proof {name(inputs.head.label)} as trustworthy")
    rows = [
        ("Chain id", f"<code>{proven.chain_id.hex()}</code>"),
        ("Source", _text(f"Whoever ran this check {listing(sources)}.")),
        ("Obtained from", '<div class="blank note">(to fill in by hand)</div>'),
    ]
    return f"""{_table(rows)}
<p class="note">The chain id is the fingerprint of the ledger's founding file. This page
holds only if it is the one that the companies themselves name. Anybody can invent a ledger, so an
id that came with the proof shows nothing.</p>"""


def _again(proven: Proven, inputs: Inputs) -> str:
    files = [("Proof file", "", inputs.proof)]
    if inputs.head is not None:
        files.append(("Earlier proof", "--trusted-head ", inputs.head))
    if inputs.recovery is not None:
        files.append(("Recovery file", "--recovery ", inputs.recovery))
    if inputs.samples is not None:
        files.append(("Samples", "--samples ", inputs.samples))
    listed = [(role, option, file.label, file.sha256) for role, option, file in files]
    if checked := proven.claim.facts.get("checked_file"):
        listed.append(("Checked file", "--file ", checked["name"], checked["sha256"]))
    rows = [
        (role, f"{_text(name(label))}, with the SHA-256<br><code>{digest}</code>")
        for role, _, label, digest in listed
    ]
    arguments = " ".join(option + _argument(label) for _, option, label, _ in listed)
    return f"""<p>This page is a report, and could have been edited. The evidence is the proof file.
Ask the companies for their chain id, put it in place of CHAIN_ID, and run this. It needs no
network.</p>
<pre class="command">twinledger verify {_text(arguments)} --chain-id CHAIN_ID</pre>
{_table(rows)}"""


def _argument(file_name: str) -> str:
    # The sender chose the name, and the reader will paste it into a shell.
    return file_name if re.fullmatch(r"\w[\w.-]*", file_name, re.ASCII) else "FILE"


def _table(rows: Iterable[tuple[str, str]]) -> str:
    """Returns a table of labels, which are text, and cells, which are HTML."""
    lines = [f"<tr><th>{_text(label)}</th><td>{cell}</td></tr>" for label, cell in rows]
    return "\n".join(["<table>", *lines, "</table>"])


def _list(sentences: Sequence[str]) -> str:
    items = [f"<li>{_sentence(sentence)}</li>" for sentence in sentences]
    return "\n".join(["<ul>", *items, "</ul>"]) if items else ""


def _sentence(sentence: str) -> str:
    """Returns a sentence as HTML, with the text that it quotes set apart."""
    return re.sub("&quot;.*?&quot;", r'<span class="quoted">\g<0></span>', _text(sentence))


def _text(text: str) -> str:
    return escape(legible(text))
