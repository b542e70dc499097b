package testenv

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// quickStart are the options of a short-lived JVM, which the optimizing compiler and parallel collectors cost more than they save.
var quickStart = []string{"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"}

// JavaArgs returns the arguments of a JVM that runs a class or a source file.
func JavaArgs(t testing.TB, classpath string, program ...string) []string {
	t.Helper()
	options, err := javaOptions(Java(t), classpath)
	Need(t, "an archive of Kafka's classes", err)
	return append(options, program...)
}

// javaOptions adds an archive of parsed classes if the class path begins with Kafka's jars. That saves over half the time of a tool's run.
func javaOptions(java, classpath string) ([]string, error) {
	options := slices.Concat(quickStart, []string{"-cp", classpath})
	jars, _, _ := strings.Cut(classpath, ":")
	if !strings.HasSuffix(jars, filepath.Join("/kafka-"+KafkaVersion, "lib", "*")) {
		return options, nil
	}
	jvm, err := os.Stat(java)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("kafka-classes-%08x", crc32.ChecksumIEEE(fmt.Append(nil, jars, jvm.ModTime().Unix())))
	dir, err := component(name, func(ctx context.Context, dir string) error { return archiveClasses(ctx, java, jars, dir) })
	// A JVM that cannot use the archive runs without it, and would say so in the program's output.
	return append(options, "-XX:SharedArchiveFile="+filepath.Join(dir, "classes.jsa"), "-Xlog:disable"), err
}

// InstallKafkaClasses creates the archive of javaOptions.
func InstallKafkaClasses() error {
	java, err1 := look("java", "JDK 25")
	jars, err2 := InstallKafka(KafkaVersion)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	_, err := javaOptions(java, jars)
	return err
}

// sampleRuns are the tools whose classes are archived, with those that they make a broker load.
var sampleRuns = []string{
	"org.apache.kafka.tools.TopicCommand --create --topic t",
	"org.apache.kafka.tools.ProducerPerformance --topic t --num-records 1 --record-size 1 --throughput -1 --transactional-id t",
	"org.apache.kafka.tools.consumer.ConsoleConsumer --topic t --from-beginning --max-messages 1 --group g",
	"org.apache.kafka.tools.ConfigCommand --alter --topic t --add-config retention.ms=1",
}

// classID follows each name in the lists of newer JVMs. The numbers of two lists would collide.
var classID = regexp.MustCompile(`(?m) id: \d+.*$`)

func archiveClasses(ctx context.Context, java, jars, dir string) error {
	var lists []string
	listing := func() []string {
		lists = append(lists, filepath.Join(dir, fmt.Sprint(len(lists), ".list")))
		return slices.Concat(quickStart, []string{"-Xshare:off", "-XX:DumpLoadedClassList=" + lists[len(lists)-1], "-cp", jars})
	}
	brokers, err := startBrokers(java, jars, listing(), 1, nil)
	if err != nil {
		return err
	}
	for i := 0; i < len(sampleRuns) && err == nil; i++ {
		err = run(ctx, dir, java, append(listing(), strings.Fields(sampleRuns[i]+" --bootstrap-server "+brokers[0].Address)...)...)
	}
	brokers[0].Close()
	var all []byte
	seen := map[string]bool{}
	for _, list := range lists {
		text, readErr := os.ReadFile(list)
		err = errors.Join(err, readErr)
		for line := range strings.Lines(classID.ReplaceAllString(string(text), "")) {
			if !seen[line] && strings.HasSuffix(line, "\n") { // the broker was killed while it wrote
				all, seen[line] = append(all, line...), true
			}
		}
	}
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "all.list"), all, 0o644)); err != nil {
		return err
	}
	return run(ctx, dir, java, "-Xshare:dump", "-Xmx512m", "-XX:SharedClassListFile=all.list", "-XX:SharedArchiveFile=classes.jsa", "-cp", jars)
}
