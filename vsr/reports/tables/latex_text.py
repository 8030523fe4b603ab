"""Write any text so that pdfTeX prints it without further packages, and estimate its width."""

import itertools
import re
import unicodedata

EM = 8.7  # points; a little more than that of \footnotesize, as the widths are estimates

_SPECIAL = {
    "\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "<": r"\textless{}",
    ">": r"\textgreater{}", "|": r"\textbar{}", '"': r"\texttt{\char34}", "`": r"\textasciigrave{}",
    "[": "{[}", "]": "{]}", "*": "{*}",  # after the end of a row they would be its arguments
    **{character: f"\\{character}" for character in "&%$#_{}"},
}  # fmt: skip
_LETTERS = {
    "ß": r"\ss{}", "æ": r"\ae{}", "Æ": r"\AE{}", "œ": r"\oe{}", "Œ": r"\OE{}", "ø": r"\o{}", "Ø": r"\O{}",
    "ł": r"\l{}", "Ł": r"\L{}", "\N{LATIN SMALL LETTER DOTLESS I}": r"\i{}", "…": r"\dots{}", "“": "``", "”": "''",
    "\N{EN DASH}": "--{}", "\N{EM DASH}": "---{}", "\N{RIGHT SINGLE QUOTATION MARK}": "'",
    "\N{LEFT SINGLE QUOTATION MARK}": "{`}",
}  # fmt: skip
_MATH = {
    "±": r"\pm", "\N{MULTIPLICATION SIGN}": r"\times", "\N{MINUS SIGN}": "-", "·": r"\cdot", "°": r"^\circ",
    "→": r"\rightarrow", "←": r"\leftarrow", "↑": r"\uparrow", "↓": r"\downarrow", "≤": r"\leq", "≥": r"\geq",
    "≈": r"\approx", "≠": r"\neq", "∞": r"\infty", "†": r"\dagger", "‡": r"\ddagger", "∇": r"\nabla", "∂": r"\partial",
    "\N{INCREMENT}": r"\Delta", "\N{SCRIPT SMALL L}": r"\ell", "√": r"\surd", "ς": r"\varsigma", "ε": r"\varepsilon",
    "\N{GREEK SMALL LETTER OMICRON}": "o", "λ": r"\lambda", "Λ": r"\Lambda", "φ": r"\varphi", "ϕ": r"\phi",
    **{character: f"^{digit}" for digit, character in enumerate("⁰¹²³⁴⁵⁶⁷⁸⁹")},
    **{character: f"_{digit}" for digit, character in enumerate("₀₁₂₃₄₅₆₇₈₉")},
}  # fmt: skip
# TeX has no commands for the Greek capitals that look like Latin ones.
_LIKE_LATIN = {
    "Alpha": "A", "Beta": "B", "Epsilon": "E", "Zeta": "Z", "Eta": "H", "Iota": "I", "Kappa": "K", "Mu": "M",
    "Nu": "N", "Omicron": "O", "Rho": "P", "Tau": "T", "Chi": "X",
}  # fmt: skip
_ACCENTS = {
    "\u0300": "`", "\u0301": "'", "\u0302": "^", "\u0303": "~", "\u0304": "=", "\u0306": "u", "\u0307": ".",
    "\u0308": '"', "\u030a": "r", "\u030b": "H", "\u030c": "v", "\u0323": "d", "\u0327": "c",
}  # fmt: skip


def latex(text: str) -> str:
    """Return text for LaTeX, on one line. A character that pdfTeX lacks is its code there, see ``unprintable``."""
    parts = []
    for character in plain(text):
        command = _command(character)
        # Only XeTeX and LuaTeX define \Umathchar.
        parts.append(command or rf"\ifdefined\Umathchar {character}\else {_code(character)}\fi{{}}")
    return re.sub("-(?=-)(?!-+{})", "-{}", "".join(parts))  # two hyphens would become a dash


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
    if character.isascii():
        return _SPECIAL.get(character, character)
    if character in _LETTERS:
        return _LETTERS[character]
    if character in _MATH:
        return f"${_MATH[character]}$"
    if greek := re.fullmatch(r"GREEK (SMALL|CAPITAL) LETTER (\w+)", unicodedata.name(character, "")):
        return _greek(character, greek[2].lower() if greek[1] == "SMALL" else greek[2].title())
    return _from_parts(character)


def _greek(character: str, name: str) -> str | None:
    if not "\N{GREEK SMALL LETTER ALPHA}" <= character.lower() <= "\N{GREEK SMALL LETTER OMEGA}":
        return None  # an archaic letter
    return _LIKE_LATIN.get(name, f"$\\{name}$")


def _from_parts(character: str) -> str | None:
    """Return a letter with its accents, or another spelling of a character; accents that TeX lacks are dropped."""
    parts = unicodedata.normalize("NFKD", character)
    letters = "".join(itertools.filterfalse(unicodedata.combining, parts))
    if parts == character or not letters or unprintable(letters):
        return None
    command = latex(letters)
    if letters.isascii():
        for accent in filter(None, map(_ACCENTS.get, reversed(parts))):  # TeX sets accents above first
            base = r"\i" if command == "i" and accent not in "cd" else command  # an accent above replaces the dot
            command = f"\\{accent}{{{base}}}"
    return command


def _code(character: str) -> str:
    return f"(U+{ord(character):04X})"


def _ems(character: str) -> float:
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
