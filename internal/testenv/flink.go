package testenv

// FlinkVersion is the version of Apache Flink that InstallFlink installs.
const FlinkVersion = "2.3.0"

// InstallFlink returns a class path with Flink SQL, its Kafka connector, RocksDB and its local cluster, from Maven Central.
func InstallFlink() (classpath string, err error) {
	artifacts := []string{"org.slf4j:slf4j-nop:1.7.36", "org.apache.flink:flink-sql-connector-kafka:5.1.0-2.3"}
	for _, name := range []string{"streaming-java", "clients", "table-api-java-bridge", "table-runtime", "table-planner-loader", "connector-base", "connector-files", "json",
		"statebackend-rocksdb"} {
		artifacts = append(artifacts, "org.apache.flink:flink-"+name+":"+FlinkVersion)
	}
	return installJars("flink-sql-"+FlinkVersion, artifacts...)
}
