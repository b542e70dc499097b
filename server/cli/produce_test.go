package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Who produced a part only is told which line was the first that is no record, and how many are durable.
func TestProducePart(t *testing.T) {
	server(t)
	file := filepath.Join(t.TempDir(), "lines")
	for what, line := range map[string]string{"the object has no key field": `{"n": 1}`, "longer than": `{"id": "` + strings.Repeat("x", 2<<20) + `"}`} {
		if err := os.WriteFile(file, []byte("{\"id\": 1}\n\n{\"id\": 2}\n\n"+line+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		code, _, fault := call(t, "produce", "people", "--file", file, "--key", "id")
		if code != 1 || !strings.Contains(fault, "after 2 records that are durable: line 5") || !strings.Contains(fault, what) {
			t.Errorf("%d %s", code, fault)
		}
	}
	must(t, "topic", "create", "newest", "--config", "cleanup.policy=compact")
	if code, _, fault := call(t, "produce", "newest", "--file", file); code != 1 || !strings.Contains(fault, "without a key: add --key") {
		t.Errorf("%d %s", code, fault)
	}
	if code, _, fault := call(t, "topic", "create", "t", "--partitions", "-1"); code != 2 || !strings.Contains(fault, "--partitions -1") {
		t.Errorf("%d %s", code, fault)
	}
}

// What consume --json prints of records tells all of them, and produce --records makes the same of it.
func TestRecordsComeBack(t *testing.T) {
	server(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv("MIRACLEDB_KAFKA")), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("a"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	headers := []kgo.RecordHeader{{Key: "by", Value: []byte("b")}, {Key: "by", Value: []byte("a")}, {Key: "none"}, {Key: "one", Value: []byte{0xff}}}
	want := map[string]*kgo.Record{
		`"key":"k","value":{"n":1},"headers":{"by":["b","a"],"none":null,"one":"\\xff"}`: {Key: []byte("k"), Value: []byte(`{"n": 1}`), Headers: headers},
		`"key":null,"value":"\"JSON\""`: {Value: []byte(`"JSON"`)},
		`"key":"","value":"text"`:       {Key: []byte{}, Value: []byte("text")},
		`"key":"a","value":"null"`:      {Key: []byte("a"), Value: []byte("null")},
		`"key":"b","value":null`:        {Key: []byte("b")},
		`"key":null,"key_base64":"/g==","value":null,"value_base64":"AP8="`: {Key: []byte{0xfe}, Value: []byte{0, 0xff}},
	}
	for _, r := range want {
		if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	lines := must(t, "consume", "a", "--json")
	for line := range want {
		if !strings.Contains(lines, ","+line+"}\n") {
			t.Errorf("no %s in\n%s", line, lines)
		}
	}
	file := filepath.Join(t.TempDir(), "records")
	if err := os.WriteFile(file, []byte(lines), 0o644); err != nil {
		t.Fatal(err)
	}
	must(t, "produce", "b", "--records", "--file", file)
	if again := must(t, "consume", "b", "--json"); again != strings.ReplaceAll(lines, `"topic":"a"`, `"topic":"b"`) {
		t.Errorf("%s came back as\n%s", lines, again)
	}
	for _, line := range []string{`{"id":1}`, `{"value":1} {"value":2}`, `{"value":1,"headers":{"h":1}}`} {
		if err := os.WriteFile(file, []byte(line), 0o644); err != nil {
			t.Fatal(err)
		}
		if code, _, fault := call(t, "produce", "b", "--records", "--file", file); code != 1 || !strings.Contains(fault, "line 1") {
			t.Errorf("%s: %d %s", line, code, fault)
		}
	}
}
