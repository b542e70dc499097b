package registry_test

import (
	"encoding/binary"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// A network address is a string in records of every format, and its text is a table's key.
func TestNetworkAddressesInRecords(t *testing.T) {
	s := nodetest.Start(t)
	c, k, registry := s.Connect(t), producer(t, s.Kafka), client(t, s.HTTP)
	avro, err := registry.CreateSchema(t.Context(), "a", sr.Schema{Schema: idText})
	if err != nil {
		t.Fatal(err)
	}
	proto, err := registry.CreateSchema(t.Context(), "p", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message M { string s = 1; }`})
	if err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "SET miracledb.read = 'latest'")
	for format, encode := range map[string]func(s string) []byte{
		"json": func(s string) []byte { return []byte(`{"s": "` + s + `"}`) },
		"avro": func(s string) []byte { return frame(t, int32(avro.ID), 0, s) },
		"protobuf": func(s string) []byte {
			return append(binary.AppendUvarint(append(schema.AppendFrame(nil, int32(proto.ID)), 0, 0x0a), uint64(len(s))), s...)
		},
	} {
		table := "in_" + format
		nodetest.Exec(t, c, "CREATE TABLE "+table+" (s inet PRIMARY KEY) WITH (format = '"+format+"')")
		produce(t, k, table, encode("10.0.0.10"), encode("10.0.0.9/32"), encode("10.0.0.9"), encode("2001:DB8::0:1"), encode("::1"), encode("10.0.0.256"))
		if err := k.ProduceSync(t.Context(), &kgo.Record{Topic: table, Key: []byte("0::1")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		nodetest.Expect(t, c, "SELECT s FROM "+table+" ORDER BY s", "10.0.0.9\n10.0.0.10\n2001:db8::1")
		nodetest.Expect(t, c, "SELECT reason FROM "+table+"__rejected", `column "s": invalid input syntax for type inet: "10.0.0.256"`)
	}
}
