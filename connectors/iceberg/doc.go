// Package iceberg exports relations to Apache Iceberg tables of format version 2, in a REST catalog or a local folder.
//
// An Exporter brings one table to one version of its relation. It uploads Parquet files (datafile.go) and commits them in one snapshot
// together with the version's Position (commit.go). The catalog accepts the snapshot only on top of the one that it was built from, so neither
// a crash nor a former leader can export a row twice. The files of a failed commit stay until the table shows that it has not taken effect (proposal.go).
//
// A stream's table grows by the rows after its Position (stream.go), and keeps those that expire locally. The table of any other relation
// is a mirror (mirror.go): changes become new files and position deletes, for which a local index finds the rows (index.go). When the index
// or the history of changes is missing, the mirror is written again, so it holds back nothing in the server.
//
// Of a sharded stream, one replica of each shard uploads the files, and the Exporter commits them all together (shards.go).
//
// The package deliberately knows no privileges and no schedule: connectors/publish has both. See docs/internals/format/iceberg.md.
package iceberg
