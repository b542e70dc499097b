package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/hamba/avro/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log/record"
)

// feedChange is one record of a feed. Both rows of a tombstone are nil.
type feedChange struct {
	Before, After row
	key           string
	hasKey        bool
}

// feedDecoder reads the records of one format as a consumer does, with the registry's schemas and the format's own library.
type feedDecoder struct {
	*pipelineInspection
	format  string
	schemas map[int32]*schema.Schema
}

func newFeedDecoder(p *pipelineInspection, format string) *feedDecoder {
	return &feedDecoder{p, format, map[int32]*schema.Schema{}}
}

func (d *feedDecoder) decode(records []row) (changes []feedChange, err error) {
	changes = make([]feedChange, len(records))
	for i := 0; i < len(records) && err == nil; i++ {
		c := &changes[i]
		c.key, c.hasKey = records[i]["key"]
		switch text, hasValue := records[i]["value"]; {
		case !hasValue:
		case d.format == "debezium":
			err = json.Unmarshal([]byte(text), c)
		case d.format == "json":
			err = json.Unmarshal([]byte(text), &c.After)
		default:
			c.After, err = d.decodeFramed(record.Unreadable(text))
		}
	}
	return changes, err
}

func (d *feedDecoder) decodeFramed(value []byte) (row, error) {
	id, payload, isFramed := schema.Frame(value)
	if !isFramed {
		return nil, fmt.Errorf("the value %q names no schema", value)
	}
	if d.schemas[id] == nil {
		s, err := d.fetchSchema(id)
		if err != nil {
			return nil, err
		}
		d.schemas[id] = s
	}
	if d.format == "avro" {
		return decodeAvro(d.schemas[id], payload)
	}
	return decodeProtobuf(d.schemas[id], payload)
}

func (d *feedDecoder) fetchSchema(id int32) (*schema.Schema, error) {
	body, err := d.client.request(context.Background(), d.at, "", http.MethodGet, fmt.Sprint("/registry/schemas/ids/", id), nil)
	if err != nil {
		return nil, err
	}
	var answer struct{ Schema string }
	if err := errors.Join(json.NewDecoder(body).Decode(&answer), body.Close()); err != nil {
		return nil, err
	}
	return schema.Parse(schema.Type(strings.ToUpper(d.format)), answer.Schema, nil)
}

func decodeAvro(s *schema.Schema, payload []byte) (row, error) {
	var fields map[string]any
	if err := avro.Unmarshal(s.Avro, payload, &fields); err != nil {
		return nil, err
	}
	r := row{}
	for name, value := range fields {
		if value != nil {
			r[name] = fmt.Sprint(value)
		}
	}
	return r, nil
}

func decodeProtobuf(s *schema.Schema, payload []byte) (row, error) {
	indexes, payload, err := schema.Indexes(payload)
	if err != nil {
		return nil, err
	}
	descriptor, err := s.Message(indexes)
	if err != nil {
		return nil, err
	}
	message, r := dynamicpb.NewMessage(descriptor), row{}
	err = proto.Unmarshal(payload, message)
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		r[string(field.Name())] = value.String()
		return true
	})
	return r, err
}
