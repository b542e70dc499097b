"""Measures ner() on a file in the CoNLL format, such as WikiGold (Balasuriya et al. 2009, CC BY 4.0), which is not part of this repository.

    python3 names.py FILE rules|model EVERY postgresql://miracledb@127.0.0.1:5432/miracledb

It reads every EVERYth sentence. A person, organization or place is found if its label and both of its ends are right.
"""

import sys
from pathlib import Path

import psycopg

LABELS = {"PER": "PERSON", "ORG": "ORG", "LOC": "PLACE"}


def annotated(sentence: str) -> tuple[str, set[tuple[str, int, int]]]:
    """The text of a sentence and its entities."""
    text, before = "", "O"
    entities: list[tuple[str, int, int]] = []
    for word, tag in (line.split() for line in sentence.splitlines()):
        first = len(text) + 1
        if tag[2:] in LABELS:
            if tag[0] == "I" and tag[2:] == before[2:]:
                first = entities.pop()[1]
            entities.append((LABELS[tag[2:]], first, len(text) + len(word)))
        text, before = text + word + " ", tag
    return text, set(entities)


def main(file: str, method: str, every: str, url: str) -> None:
    sentences = [s for s in Path(file).read_text().split("\n\n") if s.strip() and "-DOCSTART-" not in s][:: int(every)]
    right = found = wanted = 0
    with psycopg.connect(url, autocommit=True) as db:
        for text, want in map(annotated, sentences):
            got = {e for e in db.execute("SELECT label, first, last FROM ner(%s, %s)", [text, method]) if e[0] in LABELS.values()}
            right, found, wanted = right + len(got & want), found + len(got), wanted + len(want)
    print(f"{len(sentences)} sentences: precision {right / found:.2f}, recall {right / wanted:.2f}, F1 {2 * right / (found + wanted):.2f}")


if __name__ == "__main__":
    main(*sys.argv[1:])
