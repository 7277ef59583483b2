// Confluent's Go serializers, with the subject's latest schema and its rules (tests/README.md).
package main

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/confluent"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type address struct {
	Town string `avro:"town" json:"town"`
}

type member struct {
	Mail    string  `avro:"mail" json:"mail"`
	Address address `avro:"address" json:"address"`
}

// mask executes rules of the type MASK: it replaces each tagged field with asterisks.
type mask struct {
	serde.AbstractFieldRuleExecutor
}

type maskTransform struct{}

func (*mask) Configure(*schemaregistry.Config, map[string]string) error { return nil }
func (*mask) Type() string                                              { return "MASK" }
func (*mask) Close() error                                              { return nil }

func (*mask) NewTransform(serde.RuleContext) (serde.FieldTransform, error) {
	return maskTransform{}, nil
}

func (maskTransform) Transform(serde.RuleContext, serde.FieldContext, any) (any, error) {
	return "***", nil
}

func init() {
	executor := &mask{}
	executor.FieldRuleExecutor = executor
	serde.RegisterRuleExecutor(executor)
}

// newMember returns an empty club.Member, built from base64 file descriptors.
func newMember(descriptors []string) (*dynamicpb.Message, error) {
	set := &descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{
		protodesc.ToFileDescriptorProto(descriptorpb.File_google_protobuf_descriptor_proto),
		protodesc.ToFileDescriptorProto((&confluent.Meta{}).ProtoReflect().Descriptor().ParentFile()),
	}}
	for index, name := range []string{"address.proto", "member.proto"} {
		bytes, err := base64.StdEncoding.DecodeString(descriptors[index])
		if err != nil {
			return nil, err
		}
		file := &descriptorpb.FileDescriptorProto{}
		if err := proto.Unmarshal(bytes, file); err != nil {
			return nil, err
		}
		file.Name = proto.String(name)
		set.File = append(set.File, file)
	}
	files, err := protodesc.NewFiles(set)
	if err != nil {
		return nil, err
	}
	file, err := files.FindFileByPath("member.proto")
	if err != nil {
		return nil, err
	}
	return dynamicpb.NewMessage(file.Messages().Get(0)), nil
}

func (d *driver) confluentWrite(c command) (any, error) {
	client, err := schemaregistry.NewClient(schemaregistry.NewConfig(d.url))
	if err != nil {
		return nil, err
	}
	config := *serde.NewSerializerConfig()
	config.AutoRegisterSchemas, config.UseLatestVersion = c.Register, !c.Register
	var value any = &member{}
	if err := json.Unmarshal(c.Value, value); err != nil {
		return nil, err
	}
	var serializer serde.Serializer
	switch c.Format {
	case "avro":
		serializer, err = avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config})
	case "json":
		serializer, err = jsonschema.NewSerializer(client, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: config})
	case "protobuf":
		message, invalid := newMember(c.Descriptors)
		if invalid != nil {
			return nil, invalid
		}
		if err := protojson.Unmarshal(c.Value, message); err != nil {
			return nil, err
		}
		value = message
		serializer, err = protobuf.NewSerializer(client, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: config})
	default:
		err = fmt.Errorf("unknown format %s", c.Format)
	}
	if err != nil {
		return nil, err
	}
	bytes, err := serializer.Serialize(c.Topic, value)
	return hex.EncodeToString(bytes), err
}

func (d *driver) confluentRead(c command) (any, error) {
	client, err := schemaregistry.NewClient(schemaregistry.NewConfig(d.url))
	if err != nil {
		return nil, err
	}
	bytes, err := hex.DecodeString(c.Bytes)
	if err != nil {
		return nil, err
	}
	var value any = &member{}
	var deserializer serde.Deserializer
	switch c.Format {
	case "avro":
		deserializer, err = avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig())
	case "json":
		deserializer, err = jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig())
	case "protobuf":
		if value, err = newMember(c.Descriptors); err == nil {
			deserializer, err = protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())
		}
	default:
		err = fmt.Errorf("unknown format %s", c.Format)
	}
	if err != nil {
		return nil, err
	}
	if err := deserializer.DeserializeInto(c.Topic, bytes, value); err != nil {
		return nil, err
	}
	if message, isProtobuf := value.(proto.Message); isProtobuf {
		text, err := protojson.Marshal(message)
		return json.RawMessage(text), err
	}
	return value, nil
}
