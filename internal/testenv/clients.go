package testenv

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// The versions of Apache Kafka whose clients and tools tests run: the newest, and the last that still runs with ZooKeeper
// and on Java 8, which many have stayed with.
const (
	KafkaVersion    = "4.4.0"
	KafkaOldVersion = "3.9.1"
)

// Kcat returns the path of kcat.
func Kcat(t testing.TB) string {
	t.Helper()
	path, err := look("kcat", "kcat")
	Need(t, "kcat", err)
	return path
}

// Java returns the path of the java launcher.
func Java(t testing.TB) string {
	t.Helper()
	path, err := look("java", "JDK 25")
	Need(t, "java", err)
	return path
}

// Javac returns the path of the Java compiler.
func Javac(t testing.TB) string {
	t.Helper()
	path, err := look("javac", "JDK 25")
	Need(t, "javac", err)
	return path
}

// KafkaJars returns a class path ("DIR/*") with Apache Kafka's server and tools of KafkaVersion, from Maven Central.
func KafkaJars(t testing.TB) string {
	t.Helper()
	return KafkaJarsOf(t, KafkaVersion)
}

// KafkaJarsOf is KafkaJars of another version.
func KafkaJarsOf(t testing.TB, version string) string {
	t.Helper()
	dir, err := InstallKafka(version)
	Need(t, "Apache Kafka's tools "+version, err)
	return dir
}

// InstallKafka installs what KafkaJarsOf gives.
func InstallKafka(version string) (classpath string, err error) {
	return installJars("kafka-"+version, "org.apache.kafka:kafka_2.13:"+version, "org.apache.kafka:kafka-tools:"+version,
		"org.apache.logging.log4j:log4j-slf4j-impl:2.26.1")
}

// KafkaApplications returns a class path with Kafka Streams, Kafka Connect with its file connectors, and MirrorMaker 2 of
// KafkaVersion, from Maven Central. Only conformance tests ask for it.
func KafkaApplications(t testing.TB) string {
	t.Helper()
	artifacts := []string{"org.apache.logging.log4j:log4j-slf4j-impl:2.26.1"}
	for _, a := range []string{"kafka-streams", "connect-runtime", "connect-json", "connect-file", "connect-mirror"} {
		artifacts = append(artifacts, "org.apache.kafka:"+a+":"+KafkaVersion)
	}
	classpath, err := installJars("kafka-applications-"+KafkaVersion, artifacts...)
	Need(t, "Apache Kafka's applications", err)
	return classpath
}

// DebeziumVersion is the version of the connector that Debezium installs.
const DebeziumVersion = "3.8.0.Final"

// Debezium returns a class path with Debezium's PostgreSQL connector, from Maven Central. Only conformance tests ask for it.
func Debezium(t testing.TB) string {
	t.Helper()
	classpath, err := installJars("debezium-"+DebeziumVersion, "io.debezium:debezium-connector-postgres:"+DebeziumVersion)
	Need(t, "Debezium", err)
	return classpath
}

// PgjdbcVersion is the version of PostgreSQL's JDBC driver that Pgjdbc installs.
const PgjdbcVersion = "42.7.15"

// Pgjdbc returns a class path with PostgreSQL's JDBC driver, from Maven Central.
func Pgjdbc(t testing.TB) string {
	t.Helper()
	classpath, err := InstallPgjdbc()
	Need(t, "pgjdbc", err)
	return classpath
}

// InstallPgjdbc installs what Pgjdbc gives.
func InstallPgjdbc() (classpath string, err error) {
	return installJars("pgjdbc-"+PgjdbcVersion, "org.postgresql:postgresql:"+PgjdbcVersion)
}

// DebeziumConsumers returns a class path with Kafka Connect's JsonConverter, Debezium's transformations and Flink's JSON formats.
func DebeziumConsumers(t testing.TB) string {
	t.Helper()
	classpath, err := installJars("debezium-consumers-"+DebeziumVersion, "org.apache.kafka:connect-json:"+KafkaVersion, "org.apache.kafka:connect-transforms:"+KafkaVersion,
		"io.debezium:debezium-connect-plugins:"+DebeziumVersion, "org.apache.flink:flink-json:"+FlinkVersion, "org.apache.flink:flink-table-common:"+FlinkVersion)
	Need(t, "Kafka Connect, Debezium and Flink", err)
	return classpath
}

// installJars returns a class path with artifacts ("group:artifact:version") and all that they need.
func installJars(name string, artifacts ...string) (classpath string, err error) {
	dir, err := component(name, func(ctx context.Context, dir string) error {
		mvn, err := look("mvn", "Maven 3.10")
		if err != nil {
			return err
		}
		pom := pomHead
		for _, a := range artifacts {
			f := strings.Split(a, ":")
			pom += "<dependency><groupId>" + f[0] + "</groupId><artifactId>" + f[1] + "</artifactId><version>" + f[2] + "</version></dependency>\n"
		}
		if err := os.WriteFile(filepath.Join(dir, "pom.xml"), []byte(pom+"</dependencies></project>\n"), 0o644); err != nil {
			return err
		}
		return run(ctx, dir, mvn, "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=lib")
	})
	return filepath.Join(dir, "lib", "*"), err
}

const pomHead = `<project xmlns="http://maven.apache.org/POM/4.0.0">
<modelVersion>4.0.0</modelVersion>
<groupId>miracledb</groupId><artifactId>test-components</artifactId><version>1</version><packaging>pom</packaging>
<dependencies>
`

// PythonVenv returns the python of a virtual environment that has the named packages ("confluent-kafka==2.16.2"): pin them.
func PythonVenv(t testing.TB, packages ...string) string {
	t.Helper()
	python, err := InstallPython(packages...)
	Need(t, "Python with "+strings.Join(packages, ", "), err)
	return python
}

// interpreter is the program that python3 stands for in the working directory. In the cache, pyenv would not find .python-version.
var interpreter = sync.OnceValues(func() (string, error) {
	path, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	if err != nil {
		return "", fmt.Errorf("python3 of the version in .python-version: %w", err)
	}
	return string(path), nil
})

// InstallPython installs what PythonVenv gives.
func InstallPython(packages ...string) (python string, err error) {
	python3, err := interpreter()
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256([]byte(python3 + "\n" + strings.Join(packages, "\n")))
	dir, err := component("python-"+hex.EncodeToString(sum[:6]), func(ctx context.Context, dir string) error {
		venv := filepath.Join(dir, "venv")
		if err := run(ctx, dir, python3, "-m", "venv", venv); err != nil {
			return err
		}
		pip := append([]string{"-m", "pip", "install", "-q", "--disable-pip-version-check"}, packages...)
		return run(ctx, dir, filepath.Join(venv, "bin", "python"), pip...)
	})
	return filepath.Join(dir, "venv", "bin", "python"), err
}

// PythonDuckDB is DuckDB of the version that the server links.
var PythonDuckDB = []string{"duckdb==1.5.6"}

// PythonSQL is the Python PostgreSQL clients of the client matrix.
var PythonSQL = []string{"sqlalchemy==2.1.11", "psycopg[binary]==3.3.11", "asyncpg==0.32.0"}

// PythonLint is the linter and the type checker of Python code, with the packages that the Python client needs and is built with.
var PythonLint = []string{"ruff==0.17.9", "mypy==2.5.0", "websockets==17.4", "flit_core==4.2.0"}

// PythonGenerator and TypeScriptGenerator write the clients' types from the OpenAPI document. openapi-typescript accepts only TypeScript 5.
var (
	PythonGenerator     = []string{"datamodel-code-generator==0.119.0"}
	TypeScriptGenerator = []string{"openapi-typescript@7.13.0", "typescript@5.9.3"}
)

// PythonKafka is the Python Kafka clients of the client matrix.
var PythonKafka = []string{"confluent-kafka==2.16.2", "kafka-python==3.0.13", "lz4==4.4.5", "zstandard==0.26.0", "python-snappy==0.7.3"}

// PythonRegistry is the Python clients of the schema registry: Confluent's, with all its serializers.
var PythonRegistry = []string{"confluent-kafka[schemaregistry,avro,json,protobuf]==2.16.2"}

// NodeModules returns node and a directory whose node_modules has the named npm packages ("mermaid@13.0.0"): pin them.
func NodeModules(t testing.TB, packages ...string) (node, dir string) {
	t.Helper()
	node, err := look("node", "Node.js 26")
	Need(t, "Node.js", err)
	dir, err = InstallNode(packages...)
	Need(t, "Node.js with "+strings.Join(packages, ", "), err)
	return node, dir
}

// NodeProject returns node and a directory whose node_modules has what a project's package-lock.json names.
func NodeProject(t testing.TB, project string) (node, dir string) {
	t.Helper()
	node, err := look("node", "Node.js 26")
	Need(t, "Node.js", err)
	dir, err = InstallNodeProject(project)
	Need(t, "the npm packages of "+project, err)
	return node, dir
}

// InstallNodeProject installs what NodeProject gives.
func InstallNodeProject(project string) (dir string, err error) {
	lock, err := os.ReadFile(filepath.Join(project, "package-lock.json"))
	if err != nil {
		return "", err
	}
	manifest, err := os.ReadFile(filepath.Join(project, "package.json"))
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(lock)
	return component("node-project-"+hex.EncodeToString(sum[:6]), func(ctx context.Context, dir string) error {
		npm, err := look("npm", "Node.js 26")
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, "package.json"), manifest, 0o644); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, "package-lock.json"), lock, 0o644); err != nil {
			return err
		}
		return run(ctx, dir, npm, "ci", "--no-audit", "--no-fund", "--ignore-scripts")
	})
}

// Studio is the project of the studio's pages, from the root.
const Studio = "connectors/studio/web"

// Chromium returns the path of a Chromium or Chrome.
func Chromium(t testing.TB) string {
	t.Helper()
	path, err := look("chromium", "chromium")
	if err != nil {
		if other, lookErr := look("google-chrome", "chromium"); lookErr == nil {
			return other
		}
	}
	Need(t, "Chromium", err)
	return path
}

// Playwright drives a browser that is there; it brings none.
var Playwright = []string{"playwright-core@1.66.1"}

// InstallNode installs what NodeModules gives.
func InstallNode(packages ...string) (dir string, err error) {
	sum := sha256.Sum256([]byte(strings.Join(packages, "\n")))
	return component("node-"+hex.EncodeToString(sum[:6]), func(ctx context.Context, dir string) error {
		npm, err := look("npm", "Node.js 26")
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, "package.json"), []byte(`{"private":true}`), 0o644); err != nil {
			return err
		}
		return run(ctx, dir, npm, append([]string{"install", "--no-audit", "--no-fund", "--ignore-scripts"}, packages...)...)
	})
}

// Mermaid is Mermaid's parser with the DOM that it asks for.
var Mermaid = []string{"mermaid@13.0.0", "jsdom@31.3.0"}

// WebLint is ESLint and the type checker for TypeScript and Svelte. typescript-eslint does not accept TypeScript 7.
var WebLint = []string{"eslint@10.17.0", "@eslint/js@10.0.1", "typescript-eslint@8.80.0", "eslint-plugin-svelte@3.24.1", "typescript@6.0.3", "svelte@5.66.0", "svelte-check@4.8.2"}

// KafkaJS is kafkajs with the codecs that it has not itself. None is compiled here; lz4js is not one of them because its
// frames have dependent blocks, which Java's clients do not read.
var KafkaJS = []string{"kafkajs@2.2.4", "kafkajs-snappy@1.1.0", "lz4-napi@2.10.0", "@bokuweb/zstd-wasm@0.0.27"}

// NodePostgres is node-postgres, the PostgreSQL client of the client matrix for Node.js.
var NodePostgres = []string{"pg@8.23.1"}

// GoKafka is the module of the Go clients of the client matrix that the server's own module has not, from the root.
const GoKafka = "log/kafka/testdata/clients-go"

// GoModules has the modules that a module in dir asks for, as Build of it needs them.
func GoModules(t testing.TB, dir string) {
	t.Helper()
	Need(t, "the modules of "+dir, InstallGoModules(dir))
}

// InstallGoModules downloads what GoModules asks for into Go's module cache.
func InstallGoModules(dir string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()
	return run(ctx, dir, "go", "mod", "download")
}
