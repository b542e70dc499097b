"""Writes collations.zip and unaccent.rules: python3 generate/collations.py

It needs ICU 72 (CLDR 42) and PostgreSQL 15, as Debian 12 has them. A newer version changes the order of texts: see "Versions" in doc.go.
The archive has the table of each order, and the index "names". table.go describes their format.
"""

import ctypes
import shutil
import zipfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

Element = tuple[int, int, int]  # primary, secondary and tertiary weight
Table = dict[str, list[Element]]

ICU = 72
LIBRARIES = [ctypes.CDLL(f"libicu{part}.so.{ICU}") for part in ("i18n", "uc")]
# EXTRA are names that MiracleDB has and PostgreSQL has not.
EXTRA = "aa nso ssy tn zh-HK zh-TW".split()
VARIANTS = {"phonebook": "phonebk", "traditional": "trad", "dictionary": "dict"}
VARIANTS |= {v: v for v in ("standard", "pinyin", "stroke", "phonetic", "compat", "reformed")}
BACKWARDS, ALTERNATE, CASE_FIRST, NORMALIZATION, NUMERIC = 0, 1, 2, 4, 7
ON, SHIFTED, NON_IGNORABLE, UPPER_FIRST = 17, 20, 21, 25


def call(name: str, result: Any, *args: Any, status: bool = True) -> Any:
    """Calls a function of ICU, whose last argument is usually its status."""
    function = getattr(LIBRARIES[0 if name.startswith("ucol") else 1], f"{name}_{ICU}")
    function.restype = result
    code = ctypes.c_int(0)
    value = function(*args, ctypes.byref(code)) if status else function(*args)
    if code.value > 0:
        raise RuntimeError(f"{name}: error {code.value}")
    return ctypes.c_void_p(value) if result is ctypes.c_void_p else value


def utf16(text: str) -> tuple[bytes, int]:
    data = text.encode("utf-16-le")
    return data, len(data) // 2


def members(of: ctypes.c_void_p) -> Iterable[str]:
    first, last, buffer = ctypes.c_int(), ctypes.c_int(), ctypes.create_string_buffer(200)
    for i in range(call("uset_getItemCount", ctypes.c_int, of, status=False)):
        if n := call("uset_getItem", ctypes.c_int, of, i, ctypes.byref(first), ctypes.byref(last), buffer, 100):
            yield buffer.raw[: 2 * n].decode("utf-16-le")
        else:
            yield from map(chr, range(first.value, last.value + 1))


class Collator:
    def __init__(self, locale: str) -> None:
        self.handle = call("ucol_open", ctypes.c_void_p, locale.encode())
        self.iterator = call("ucol_openElements", ctypes.c_void_p, self.handle, b"", 0)
        actual = call("ucol_getLocaleByType", ctypes.c_char_p, self.handle, 0).decode()
        self.name = actual.replace("@collation=", "-") if actual not in ("", "root") else "root"

    def has(self, attribute: int, value: int) -> bool:
        return bool(call("ucol_getAttribute", ctypes.c_int, self.handle, attribute) == value)

    def elements(self, text: str) -> list[Element]:
        """ICU returns an element in two halves if its weights are long."""
        data, n = utf16(text)
        call("ucol_setText", None, self.iterator, data, n)
        out: list[Element] = []
        while (half := call("ucol_next", ctypes.c_uint32, self.iterator)) != 0xFFFFFFFF:
            if half & 0xC0 == 0xC0:
                p, s, t = out.pop()
                out.append((p | half >> 16, s | half >> 8 & 0xFF, t | half & 0x3F))
            else:
                out.append((half & 0xFFFF0000, half & 0xFF00, (half & 0xFF) << 8))
        return [e for e in out if e != (0, 0, 0)]

    def contractions(self) -> list[str]:
        found = call("uset_openEmpty", ctypes.c_void_p, status=False)
        call("ucol_getContractionsAndExpansions", None, self.handle, found, None, 1)
        return list(members(found))

    def first_byte(self, text: str) -> int:
        key = ctypes.create_string_buffer(200)
        call("ucol_getSortKey", ctypes.c_int, self.handle, *utf16(text), key, 200, status=False)
        return key.raw[0]

    def reordering(self, samples: Iterable[str]) -> list[tuple[int, int]]:
        """Where the order of scripts moves primary weights: from which first two bytes on, and by how much in the first."""
        call("ucol_setAttribute", None, self.handle, ALTERNATE, NON_IGNORABLE)
        moves = {}
        for text in samples:
            if (e := self.elements(text)) and e[0][0]:
                start = e[0][0] >> 16 if e[0][0] >> 24 != 0xFE else 0xFE00
                moves[start] = (self.first_byte(text) - (start >> 8)) % 256
        out = [(0, 0)]
        for start, by in sorted(moves.items()):
            if by != out[-1][1]:
                out.append((start, by))
        return out


def hangul(text: str) -> bool:
    return len(text) == 1 and "\uac00" <= text <= "\ud7a3"


def samples_of(table: Table) -> list[str]:
    return list({e[0][0] >> 16: text for text, e in table.items() if e}.values())


def encode(collator: Collator, table: Table, samples: list[str]) -> bytes:
    flags = [collator.has(*f) for f in ((BACKWARDS, ON), (ALTERNATE, SHIFTED), (CASE_FIRST, UPPER_FIRST), (NORMALIZATION, ON))]
    top = call("ucol_getVariableTop", ctypes.c_uint32, collator.handle)
    moves = collator.reordering([*samples, *samples_of(table), "\ue000"])
    numeric = Collator("root")
    call("ucol_setAttribute", None, numeric.handle, NUMERIC, ON)
    numbers = [*flags, top, numeric.first_byte("1"), len(moves), *(n for move in moves for n in move), len(table)]
    entries, before = sorted(table.items(), key=lambda entry: (entry[1], entry[0])), 0
    for text, _ in entries:
        numbers += [(ord(text[0]) - before) * 2 + (len(text) > 1)] + ([len(text) - 1, *map(ord, text[1:])] if len(text) > 1 else [])
        before = ord(text[0])
    before = 0
    for _, elements in entries:
        numbers.append(len(elements))
        for p, s, t in elements:
            numbers += [p - before, s, t]
        before = elements[0][0] if elements else before
    out = bytearray()
    for n in numbers:
        n = n << 1 if n >= 0 else ~(n << 1)
        while n > 0x7F:
            out.append(n & 0x7F | 0x80)
            n >>= 7
        out.append(n)
    return bytes(out)


def locales() -> dict[str, str]:
    """ICU's id of each name: the locales, then the variants of each language. Austria has a phone book of its own."""
    names, tag = {"und": "root"} | {name: name.replace("-", "_") for name in EXTRA}, ctypes.create_string_buffer(100)
    for i in range(call("uloc_countAvailable", ctypes.c_int, status=False)):
        locale = call("uloc_getAvailable", ctypes.c_char_p, i, status=False)
        call("uloc_toLanguageTag", ctypes.c_int, locale, tag, 100, 1)
        names[tag.value.decode()] = locale.decode()
    for language in [name for name in names if "-" not in name or name == "de-AT"]:
        variants = call("ucol_getKeywordValuesForLocale", ctypes.c_void_p, b"collation", names[language].encode(), 0)
        while variant := call("uenum_next", ctypes.c_char_p, variants, None):
            if variant.decode() in VARIANTS:
                names[f"{language}@{VARIANTS[variant.decode()]}"] = f"{names[language]}@collation={variant.decode()}"
    return names


def main(folder: Path) -> None:
    collator = Collator("root")
    contractions = collator.contractions()
    assigned = call("uset_openPattern", ctypes.c_void_p, *utf16("[[^[:Cn:][:Co:][:Cs:]]\ufffe\uffff]"))
    root = {text: collator.elements(text) for text in [*members(assigned), *contractions] if not hangul(text)}
    samples = samples_of(root)
    files, index = {"root": encode(collator, root, samples)}, ""
    for name, locale in sorted(locales().items()):
        collator = Collator(locale)
        if collator.name not in files:
            texts = [*members(call("ucol_getTailoredSet", ctypes.c_void_p, collator.handle)), *collator.contractions(), *contractions]
            table = {text: e for text in texts if not hangul(text) and (e := collator.elements(text)) != root.get(text)}
            files[collator.name] = encode(collator, table, samples)
        index += f"{name} {collator.name}\n"
    with zipfile.ZipFile(folder / "collations.zip", "w") as archive:
        for name, data in sorted((files | {"names": index.encode()}).items()):
            archive.writestr(zipfile.ZipInfo(name), data, zipfile.ZIP_DEFLATED, 9)
    shutil.copyfile("/usr/share/postgresql/15/tsearch_data/unaccent.rules", folder / "unaccent.rules")


if __name__ == "__main__":
    main(Path(__file__).parent.parent)
