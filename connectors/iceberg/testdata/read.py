"""Reads Iceberg tables with pyiceberg or Spark: a table's name on each input line, and a line of JSON for each.

Values are written as PostgreSQL reads them. The arguments are a folder, or the URLs of a catalog and of S3; then Iceberg's jars for Spark.
"""

import datetime
import json
import pathlib
import sys
import tempfile
import uuid

import pyarrow as pa
import pyarrow.parquet as pq

catalog, s3, jars = sys.argv[1:]
DAY = 86_400_000_000


def moment(days, time=""):
    cycles = (days + 719162) // 146097
    date = datetime.date.fromordinal(days + 719163 - cycles * 146097)
    year = date.year + 400 * cycles
    return f"{max(year, 1 - year):04}-{date.month:02}-{date.day:02}{time}{'' if year > 0 else ' BC'}"


def quoted(part):
    return '"' + part.replace("\\", "\\\\").replace('"', '\\"') + '"'


def text(value):
    kind = value.type
    if not value.is_valid:
        return None
    if pa.types.is_struct(kind):
        return "(" + ",".join("" if f is None else quoted(f) for f in (text(value[i]) for i in range(kind.num_fields))) + ")"
    if pa.types.is_list(kind) or pa.types.is_large_list(kind):
        elements = (text(e) for e in value.values)
        return "{" + ",".join("NULL" if e is None else quoted(e) for e in elements) + "}"
    if pa.types.is_date(kind):
        return moment(value.value)
    if pa.types.is_timestamp(kind):
        time = (datetime.datetime.min + datetime.timedelta(microseconds=value.value % DAY)).time()
        return moment(value.value // DAY, f" {time}{'+00' if kind.tz else ''}")
    plain = value.as_py()
    if pa.types.is_fixed_size_binary(kind):
        return str(uuid.UUID(bytes=plain))
    return "\\x" + plain.hex() if isinstance(plain, bytes) else str(plain)


def with_pyiceberg():
    from pyiceberg.catalog import load_catalog
    from pyiceberg.table import StaticTable

    signing = {"rest.sigv4-enabled": "true", "rest.signing-name": "s3", "rest.signing-region": "us-east-1"}
    rest = load_catalog("lake", type="rest", uri=catalog, **signing, **{"s3.endpoint": s3, "s3.region": "us-east-1"}) if s3 else None

    def load(name):
        if not rest:
            files = pathlib.Path(catalog, *name.split("."), "metadata").glob("v*.metadata.json")
            return StaticTable.from_metadata(str(max(files, key=lambda f: int(f.name[1:].split(".")[0]))))
        return rest.load_table(name)

    def read(name):
        table = load(name)
        snapshot = table.current_snapshot()
        details = {"types": [str(f.field_type) for f in table.schema().fields], "snapshots": len(table.snapshots()),
                   "summary": snapshot.summary.additional_properties if snapshot else {}}
        files = [(table.specs()[task.file.spec_id].fields, task.file) for task in table.scan().plan_files()]
        details["files"] = sorted(f"{spec[0].transform}[{f.partition[0]}]:{f.record_count}" if spec else f"[]:{f.record_count}" for spec, f in files)
        details["nans"] = {}
        for field, count in (pair for _, f in files for pair in (f.nan_value_counts or {}).items()):
            path = table.schema().find_column_name(field) or "dropped"
            details["nans"][path] = details["nans"].get(path, 0) + count
        return table.scan().to_arrow(), details

    return read


def with_spark():
    from pyspark.sql import SparkSession

    lake = {"": "org.apache.iceberg.spark.SparkCatalog", ".cache-enabled": "false", ".type": "hadoop", ".warehouse": catalog}
    if s3:
        del lake[".warehouse"]
        lake |= {".type": "rest", ".uri": catalog, ".io-impl": "org.apache.iceberg.aws.s3.S3FileIO", ".s3.endpoint": s3, ".s3.path-style-access": "true",
                 ".rest.auth.type": "sigv4", ".rest.auth.sigv4.delegate-auth-type": "none", ".rest.signing-name": "s3", ".rest.signing-region": "us-east-1",
                 ".rest-metrics-reporting-enabled": "false"}
    settings = {"spark.sql.catalog.lake" + name: value for name, value in lake.items()} | {
        "spark.driver.extraClassPath": jars + "/*", "spark.driver.memory": "512m", "spark.driver.host": "127.0.0.1", "spark.driver.bindAddress": "127.0.0.1",
        "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", "spark.ui.enabled": "false", "spark.ui.showConsoleProgress": "false",
        "spark.log.level": "ERROR",
        "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS", "spark.sql.parquet.datetimeRebaseModeInWrite": "CORRECTED"}
    spark = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()

    def read(name):
        with tempfile.TemporaryDirectory() as folder:
            spark.table("lake." + name).write.parquet(folder + "/rows")
            return pq.read_table(folder + "/rows"), {}

    return read


read_table = with_spark() if jars else with_pyiceberg()
for line in sys.stdin:
    rows, answer = read_table(line.strip())
    answer |= {"names": rows.column_names, "rows": list(zip(*([text(v) for v in column] for column in rows.columns), strict=True))}
    print(json.dumps(answer), flush=True)
