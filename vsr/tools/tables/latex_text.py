"""Write any text so that pdfTeX prints it without further packages, and estimate its width."""

import re
import unicodedata

EM = 8.7  # points; a little more than that of \footnotesize, as the widths are estimates

_SPECIAL = {  # pylatexenc passes most of these on, or prints another sign
    "|": r"\textbar{}",
    '"': r"\texttt{\char34}",
    "`": r"\textasciigrave{}",
    "[": "{[}",  # after the end of a row, brackets and a star would be its arguments
    "]": "{]}",
    "*": "{*}",
    "±": r"$\pm$",  # in many cells, which authors edit
    "\N{MINUS SIGN}": "$-$",
    "\N{DAGGER}": r"$^\dagger$",  # as text, these two may come from a bitmap font, which publishers refuse
    "\N{MULTIPLICATION SIGN}": r"$\times$",
}
# Half of pylatexenc's commands need a package or another font encoding. Those of these characters do not.
_IN_DEFAULT_FONTS = re.compile("(?![«»¸ÐÞðþĄąĐđĘęĮįŉŊŋŲų])[ -žΑ-ώϑϕϖϱϵ–—‘’“”†‡…⁰⁴-₉€ℓ™←-↕∂∆∇−√∞≈≠≤≥]")  # noqa: RUF001
# For letters that pylatexenc lacks, as in Vietnamese: those above the letter come first. TeX has no other accents.
_ACCENTS = {
    "\u0302": "^", "\u0306": "u", "\u0308": '"', "\u0304": "=", "\u0307": ".", "\u0303": "~", "\u030c": "v",
    "\u0300": "`", "\u0301": "'", "\u0323": "d", "\u0327": "c",
}  # fmt: skip


def latex(text: str) -> str:
    """Return text for LaTeX, on one line. A character that pdfTeX lacks is its code there, see ``unprintable``."""
    parts = []
    for character in plain(text):
        command = _command(character)
        # Only XeTeX and LuaTeX define \Umathchar.
        parts.append(command or rf"\ifdefined\Umathchar {character}\else {_code(character)}\fi{{}}")
    return re.sub("-(?=-)", "-{}", "".join(parts))  # two hyphens would become a dash


def plain(text: str) -> str:
    """Return text on one line, without control characters, and with each accent joined to its letter."""
    line = " ".join(unicodedata.normalize("NFC", text).split())
    return "".join(character for character in line if character.isprintable())


def unprintable(text: str) -> list[str]:
    """Return the characters for which pdfTeX has no font, such as Chinese and Cyrillic ones."""
    return [character for character in dict.fromkeys(plain(text)) if _command(character) is None]


def width_of(text: str) -> float:
    """Return an estimate from above of the printed width, in points."""
    return EM * sum(map(_ems, text))


def wrapped(text: str, width: float) -> list[str]:
    """Break text into lines of at most ``width`` points: after spaces and separators, or else anywhere."""
    lines = [""]
    for word in re.split(r"(?<=[ _,/=])", plain(text)):
        for piece in [word] if width_of(word) <= width else word:
            if lines[-1] and width_of((lines[-1] + piece).rstrip()) > width:
                lines.append("")
            lines[-1] += piece
    return [line.strip() for line in lines]


def _command(character: str) -> str | None:
    """Return what prints a character in the default fonts; None if nothing does."""
    from pylatexenc.latexencode import unicode_to_latex  # slow to import

    if character in _SPECIAL:
        return _SPECIAL[character]
    if _IN_DEFAULT_FONTS.fullmatch(character):
        return unicode_to_latex(character)
    parts = unicodedata.normalize("NFKD", character)
    command = parts.encode("ascii", "ignore").decode()
    if not (character.isalpha() and command.isalpha()):
        return None
    for mark, accent in _ACCENTS.items():
        if mark in parts:
            command = f"\\{accent}{{{command}}}"
    return command


def _code(character: str) -> str:
    return f"(U+{ord(character):04X})"


def _ems(character: str) -> float:
    if character in "±\N{MINUS SIGN}":
        return 0.78
    if not character.isascii():
        return 1.0 if _command(character) else sum(map(_ems, _code(character)))
    if character in " .,:;!'ijlf[]|-":
        return 0.33
    if character in "()rstI":
        return 0.4
    if character in "mMW":
        return 1.0
    if character.isupper() or character in "w+=<>%&#@":
        return 0.78
    return 0.5 if character.isdigit() else 0.55
