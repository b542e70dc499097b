// Command install fills the cache of external test components: what `make components` runs.
package main

import (
	"fmt"
	"os"

	"github.com/miracledb/miracledb/internal/testenv"
)

func main() {
	failed := false
	report := func(what, path string, err error) {
		if err != nil {
			failed = true
			fmt.Fprintf(os.Stderr, "%s: %v\n", what, err)
			return
		}
		fmt.Printf("%s: %s\n", what, path)
	}
	path, err := testenv.PostgresBin()
	report("PostgreSQL 15", path, err)
	for _, version := range []string{testenv.KafkaVersion, testenv.KafkaOldVersion} {
		path, err = testenv.InstallKafka(version)
		report("Apache Kafka's tools "+version, path, err)
	}
	report("an archive of Kafka's classes", testenv.KafkaVersion, testenv.InstallKafkaClasses())
	report("Go Kafka clients", testenv.GoKafka, testenv.InstallGoModules(testenv.GoKafka))
	path, err = testenv.InstallNode(testenv.KafkaJS...)
	report("kafkajs", path, err)
	path, err = testenv.InstallNode(testenv.NodePostgres...)
	report("node-postgres", path, err)
	path, err = testenv.InstallPython(testenv.PythonKafka...)
	report("Python Kafka clients", path, err)
	path, err = testenv.InstallPython(testenv.PythonRegistry...)
	report("Python schema registry clients", path, err)
	path, err = testenv.InstallPgjdbc()
	report("pgjdbc", path, err)
	path, err = testenv.InstallQuestDB()
	report("QuestDB", path, err)
	path, err = testenv.InstallFlink()
	report("Apache Flink", path, err)
	path, err = testenv.InstallPython(testenv.PythonSQL...)
	report("Python PostgreSQL clients", path, err)
	path, err = testenv.InstallPython(testenv.PythonLint...)
	report("Python's linter and type checker", path, err)
	path, err = testenv.InstallPython(testenv.PythonGenerator...)
	report("the generator of the Python client's types", path, err)
	path, err = testenv.InstallNode(testenv.TypeScriptGenerator...)
	report("the generator of the TypeScript client's types", path, err)
	path, err = testenv.InstallPython(testenv.PythonDuckDB...)
	report("Python DuckDB", path, err)
	path, err = testenv.InstallPython(testenv.PythonIceberg...)
	report("pyiceberg", path, err)
	path, err = testenv.InstallNode(testenv.Mermaid...)
	report("Mermaid", path, err)
	path, err = testenv.InstallNode(testenv.WebLint...)
	report("ESLint and the type checker", path, err)
	path, err = testenv.InstallNode(testenv.Playwright...)
	report("Playwright", path, err)
	path, err = testenv.InstallNodeProject(testenv.Studio)
	report("the studio's packages", path, err)
	path, err = testenv.InstallNodeProject("connectors/clients/typescript")
	report("the TypeScript client's packages", path, err)
	report("the Watermill client's modules", "connectors/clients/watermill", testenv.InstallGoModules("connectors/clients/watermill"))
	if failed {
		os.Exit(1)
	}
}
