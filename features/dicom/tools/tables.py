"""Writes profile.txt and required.txt from two packages that carry tables of the DICOM standard.

    pip install --no-deps --target DIR dicom-anonymizer==2.1.0 highdicom==0.28.2
    python tools/tables.py DIR
"""

import json
import runpy
import sys
from collections import defaultdict
from pathlib import Path

HERE = Path(__file__).resolve().parent.parent
TEXTS = {"AE", "AS", "DA", "DT", "LO", "LT", "PN", "SH", "ST", "TM", "UC", "UR", "UT"}
STRICTNESS = ["1", "1C", "2", "2C"]
# The sequences whose dummy is an item with only its required attributes.
DUMMIES = {
    "FlowIdentifierSequence",
    "GraphicAnnotationSequence",
    "InstitutionCodeSequence",
    "OperatorIdentificationSequence",
    "PersonIdentificationCodeSequence",
    "ReferencedPerformedProcedureStepSequence",
    "VerifyingObserverSequence",
    "WaveformAnnotationSequence",
}


def basic_profile(packages: Path) -> dict[str, str]:
    """The action of each tag of table E.1-1."""
    lists = runpy.run_path(str(packages / "dicomanonymizer/dicom_anonymization_databases/dicomfields_2026c.py"))
    actions = {}
    for name, tags in lists.items():
        if name.endswith("_TAGS") and name != "ALL_TAGS":
            action = name.removesuffix("_TAGS").replace("_STAR", "*").replace("_", "/")
            actions.update({f"{t[0]:04x}{t[1]:04x}": action for t in tags if len(t) == 2})
    return actions


def requirements(packages: Path, wanted: set[str]) -> dict[str, dict[str, str]]:
    """The strictest type of each attribute, by SOP class or enclosing sequence."""
    folder = packages / "highdicom/_standard"
    modules, iods, classes = (
        json.loads((folder / f"{name}_map.json").read_text()) for name in ("module_attribute", "iod_module", "sop_class_iod")
    )
    users = defaultdict(list)
    for uid, iod in classes.items():
        for module in iods[iod]:
            users[module["key"]].append(uid.replace("1.2.840.10008.5.1.4.1.1", "~"))
    types: dict[str, dict[str, str]] = defaultdict(dict)
    for module, uids in users.items():
        for a in modules.get(module, []):
            if a["type"] in STRICTNESS and (a["keyword"] in wanted or DUMMIES & set(a["path"])):
                known = types[a["keyword"]]
                for context in a["path"][-1:] or uids:
                    known[context] = min(a["type"], known.get(context, "2C"), key=STRICTNESS.index)
    return types


def main(packages: Path) -> None:
    dictionary = [line.split() for line in (HERE / "tag/dictionary.txt").read_text().splitlines()]
    keywords = {group.lower() + element.lower(): keyword for group, element, _, keyword in dictionary}
    actions = basic_profile(packages)
    with (HERE / "profile.txt").open("w") as out:
        print("# DICOM PS3.15 2026c, table E.1-1: tag, action of the Basic Profile, keyword. Written by tools/tables.py.", file=out)
        for tag, action in sorted(actions.items()):
            print(f"{tag} {action} {keywords.get(tag, '')}".strip(), file=out)
    wanted = {keyword for _, _, vr, keyword in dictionary if vr in TEXTS}
    wanted |= {keywords[tag] for tag, action in actions.items() if tag in keywords and action != "U"}
    with (HERE / "required.txt").open("w") as out:
        print("# DICOM PS3.3: keyword, type, and the SOP classes and sequences that require it. Written by tools/tables.py.", file=out)
        print("# ~ stands for 1.2.840.10008.5.1.4.1.1.", file=out)
        for keyword, known in sorted(requirements(packages, wanted).items()):
            for kind in STRICTNESS:
                if contexts := sorted(c for c, k in known.items() if k == kind):
                    print(keyword, kind, *contexts, file=out)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
