package testenv

// FlinkVersion is the version of Apache Flink that InstallFlink installs.
const FlinkVersion = "2.3.0"

// InstallFlink returns a class path with Flink SQL and its local cluster, from Maven Central.
func InstallFlink() (classpath string, err error) {
	artifacts := []string{"org.slf4j:slf4j-nop:1.7.36"}
	for _, name := range []string{"streaming-java", "clients", "table-api-java-bridge", "table-runtime", "table-planner-loader", "connector-base", "connector-files"} {
		artifacts = append(artifacts, "org.apache.flink:flink-"+name+":"+FlinkVersion)
	}
	return installJars("flink-"+FlinkVersion, artifacts...)
}
