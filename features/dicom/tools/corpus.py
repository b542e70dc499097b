"""Compares a running server's DICOM functions with pydicom and dciodvfy, on the files under some folders.

    pip install pydicom==3.0.1 pydicom-data==1.0.0 dicom3tools numpy 'psycopg[binary]'
    python tools/corpus.py DSN FOLDER...
"""

import io
import re
import subprocess
import sys
import tempfile
import warnings
from collections import Counter
from pathlib import Path

import psycopg
import pydicom
from pydicom.encaps import generate_frames
from pydicom.pixels.utils import get_expected_length, get_nr_frames, pack_bits, unpack_bits

LISTED = {int(line[:8], 16) for line in (Path(__file__).parent.parent / "profile.txt").read_text().splitlines()[1:]}
DUMMIES = {"19000101", "000000", "ANONYMOUS"}


def errors(data: bytes) -> set[str]:
    """The errors that dciodvfy reports, without values."""
    with tempfile.NamedTemporaryFile() as f:
        f.write(data)
        f.flush()
        said = subprocess.run(["dciodvfy", f.name], capture_output=True, check=False).stderr.decode(errors="replace")
    return {re.sub(r"= <.*?>|\d+(\.\d+)+|/tmp/\S+", "", line) for line in said.splitlines() if line.startswith("Error")}


def frames(ds: pydicom.Dataset) -> list[bytes]:
    data = next((ds[k].value for k in ("PixelData", "FloatPixelData", "DoubleFloatPixelData") if k in ds), None)
    if data is None:
        return []
    count = get_nr_frames(ds)
    if "PixelData" in ds and ds["PixelData"].is_undefined_length:
        return list(generate_frames(data, number_of_frames=count))
    if ds.BitsAllocated == 1:
        bits, size = unpack_bits(data), ds.Rows * ds.Columns
        return [pack_bits(bits[i * size : (i + 1) * size], pad=False) for i in range(count)]
    size = get_expected_length(ds) // count
    return [data[i * size : (i + 1) * size] for i in range(count)]


def values(ds: pydicom.Dataset) -> set[tuple[int, str]]:
    """The values of the attributes that the profile lists."""
    found = {(int(e.tag), str(e.value)) for e in ds.iterall() if e.tag in LISTED and e.VR != "SQ" and not e.is_empty}
    return {(tag, value) for tag, value in found if value not in DUMMIES and not value.startswith("1.2.840.10008.")}


def judge(db: psycopg.Connection, data: bytes, ds: pydicom.Dataset) -> dict[str, object]:
    """The faults of each check; an empty one has passed."""
    faults: dict[str, object] = {}
    tags = db.execute("SELECT dicom_tags(%s)", [data]).fetchall()[0][0]
    faults["tags"] = set(tags) ^ {f"{e.tag:08X}" for e in ds if e.tag < 0x7FE00010 and e.tag.element}
    ours = [r[0] for r in db.execute("SELECT data FROM dicom_frames(%s) ORDER BY frame", [data])]
    faults["frames"] = ours != frames(ds)
    before = errors(data)
    for options in ("", "pseudonyms, shift_dates"):
        out = db.execute("SELECT dicom_deidentify(%s, 'secret', %s)", [data, options]).fetchall()[0][0]
        faults[f"valid ({options})"] = errors(out) - before
        if not options:
            faults["values gone"] = values(ds) & values(pydicom.dcmread(io.BytesIO(out)))
    return faults


def main(dsn: str, folders: list[str]) -> None:
    warnings.simplefilter("ignore")
    db = psycopg.connect(dsn, autocommit=True)
    passed: Counter[str] = Counter()
    for path in sorted(p for folder in folders for p in Path(folder).glob("*.dcm")):
        passed["files"] += 1
        try:
            faults = judge(db, path.read_bytes(), pydicom.dcmread(path, force=True))
        except (psycopg.Error, AttributeError, ValueError, TypeError) as e:
            print(path.name, "refused:", type(e).__name__, str(e)[:160])
            continue
        passed["judged"] += 1
        for check, fault in faults.items():
            passed[check] += not fault
            if fault:
                print(path.name, check, fault)
    print(dict(passed))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
