// Serializers over franz-go's client of schema registries: values to bytes and back (tests/README.md).
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"

	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

var types = map[string]sr.SchemaType{
	"avro": sr.TypeAvro, "json": sr.TypeJSON, "protobuf": sr.TypeProtobuf,
}

// order is what protoc makes of: package shop; message Order { int64 id = 1; string note = 2; }
var order = describe()

func describe() protoreflect.MessageDescriptor {
	field := func(name string, number int32, kind descriptorpb.FieldDescriptorProto_Type) *descriptorpb.FieldDescriptorProto {
		return &descriptorpb.FieldDescriptorProto{
			Name: proto.String(name), Number: proto.Int32(number), Type: kind.Enum(),
			Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
		}
	}
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: proto.String("order.proto"), Package: proto.String("shop"), Syntax: proto.String("proto3"),
		MessageType: []*descriptorpb.DescriptorProto{{
			Name: proto.String("Order"),
			Field: []*descriptorpb.FieldDescriptorProto{
				field("id", 1, descriptorpb.FieldDescriptorProto_TYPE_INT64),
				field("note", 2, descriptorpb.FieldDescriptorProto_TYPE_STRING),
			},
		}},
	}, nil)
	if err != nil {
		panic(err)
	}
	return file.Messages().Get(0)
}

type driver struct {
	client *sr.Client
	url    string
}

type command struct {
	Op       string          `json:"op"`
	Registry string          `json:"registry"`
	Topic    string          `json:"topic"`
	Format   string          `json:"format"`
	Schema   string          `json:"schema"`
	Value    json.RawMessage `json:"value"`
	Bytes    string          `json:"bytes"`

	Descriptors []string `json:"descriptors"`
	Register    bool     `json:"register"`
}

func (d *driver) connect(c command) (any, error) {
	client, err := sr.NewClient(sr.URLs(c.Registry))
	d.client, d.url = client, c.Registry
	return nil, err
}

func (d *driver) write(c command) (any, error) {
	schema := sr.Schema{Schema: c.Schema, Type: types[c.Format]}
	found, err := d.client.CreateSchema(context.Background(), c.Topic+"-value", schema)
	if err != nil {
		return nil, err
	}
	var header sr.ConfluentHeader
	var index []int
	var body []byte
	switch c.Format {
	case "avro":
		parsed, err := avro.Parse(c.Schema)
		if err != nil {
			return nil, err
		}
		var value map[string]any
		if err := json.Unmarshal(c.Value, &value); err != nil {
			return nil, err
		}
		// Numbers of JSON are doubles to Go.
		value["id"] = int64(value["id"].(float64))
		if body, err = avro.Marshal(parsed, value); err != nil {
			return nil, err
		}
	case "json":
		body = c.Value
	default:
		index = []int{0}
		value := dynamicpb.NewMessage(order)
		if err := protojson.Unmarshal(c.Value, value); err != nil {
			return nil, err
		}
		if body, err = proto.Marshal(value); err != nil {
			return nil, err
		}
	}
	bytes, err := header.AppendEncode(nil, found.ID, index)
	return hex.EncodeToString(append(bytes, body...)), err
}

func (d *driver) read(c command) (any, error) {
	bytes, err := hex.DecodeString(c.Bytes)
	if err != nil {
		return nil, err
	}
	var header sr.ConfluentHeader
	id, bytes, err := header.DecodeID(bytes)
	if err != nil {
		return nil, err
	}
	schema, err := d.client.SchemaByID(context.Background(), id)
	if err != nil {
		return nil, err
	}
	switch schema.Type {
	case sr.TypeAvro:
		parsed, err := avro.Parse(schema.Schema)
		if err != nil {
			return nil, err
		}
		var value any
		err = avro.Unmarshal(parsed, bytes, &value)
		return value, err
	case sr.TypeJSON:
		return json.RawMessage(bytes), nil
	default:
		_, bytes, err = header.DecodeIndex(bytes, 1)
		if err != nil {
			return nil, err
		}
		value := dynamicpb.NewMessage(order)
		if err := proto.Unmarshal(bytes, value); err != nil {
			return nil, err
		}
		text, err := protojson.Marshal(value)
		return json.RawMessage(text), err
	}
}

// answer runs the command of one line; whatever a library panics with is an error.
func (d *driver) answer(line []byte) (result any, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("panic: %v", problem)
		}
	}()
	var c command
	if err := json.Unmarshal(line, &c); err != nil {
		return nil, err
	}
	switch c.Op {
	case "connect":
		return d.connect(c)
	case "write":
		return d.write(c)
	case "read":
		return d.read(c)
	case "confluent_write":
		return d.confluentWrite(c)
	case "confluent_read":
		return d.confluentRead(c)
	}
	return nil, fmt.Errorf("unknown command %s", c.Op)
}

func main() {
	d := &driver{}
	answers := json.NewEncoder(os.Stdout)
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		result, err := d.answer(lines.Bytes())
		if err != nil {
			answers.Encode(map[string]any{"error": err.Error()})
		} else {
			answers.Encode(map[string]any{"ok": result})
		}
	}
}
