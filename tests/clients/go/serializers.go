package main

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

const schemaIDHeader = "__value_schema_id"

// A format is one of the registry's schema formats. franz-go has the client and the framing, and leaves the codecs to
// other libraries.
type format struct {
	name      string
	kind      sr.SchemaType
	extension string
	reference string // the name under which an order refers to the address
	index     []int  // the position of a Protobuf message in its file
	compile   func(text string, references map[string]string) codec
}

// A codec converts between an order and the payload of a record.
type codec struct {
	encode func(order any) ([]byte, error)
	decode func(payload []byte) (any, error)
}

var formats = []format{
	{"avro", sr.TypeAvro, "avsc", "shop.Address", nil, avroCodec},
	{"json", sr.TypeJSON, "json", "https://example.com/address.json", nil, jsonCodec},
	{"protobuf", sr.TypeProtobuf, "proto", "address.proto", []int{0}, protobufCodec},
}

func schemaFile(name string) string {
	text, err := os.ReadFile(filepath.Join(os.Getenv("SCHEMAS"), name))
	must(err, "read "+name)
	return string(text)
}

func (f format) text(name string) string { return schemaFile(name + "." + f.extension) }

func order(name string) any { return parsed([]byte(schemaFile("orders.json"))).(map[string]any)[name] }

func parsed(text []byte) (value any) {
	must(json.Unmarshal(text, &value), "parse JSON")
	return value
}

func printed(value any) []byte {
	text, err := json.Marshal(value)
	must(err, "print JSON")
	return text
}

func avroCodec(text string, references map[string]string) codec {
	names := &avro.SchemaCache{}
	for _, reference := range references {
		_, err := avro.ParseWithCache(reference, "", names)
		must(err, "parse a reference")
	}
	schema, err := avro.ParseWithCache(text, "", names)
	must(err, "parse the schema")
	return codec{
		func(order any) ([]byte, error) {
			fields := order.(map[string]any)
			if id, isNumber := fields["id"].(float64); isNumber {
				fields["id"] = int(id)
			}
			return avro.Marshal(schema, fields)
		},
		func(payload []byte) (order any, err error) {
			err = avro.Unmarshal(schema, payload, &order)
			return parsed(printed(order)), err
		},
	}
}

func jsonCodec(text string, references map[string]string) codec {
	const own = "https://example.com/order.json"
	compiler := jsonschema.NewCompiler()
	must(compiler.AddResource(own, parsed([]byte(text))), "add the schema")
	for name, reference := range references {
		must(compiler.AddResource(name, parsed([]byte(reference))), "add a reference")
	}
	schema, err := compiler.Compile(own)
	must(err, "compile the schema")
	return codec{
		func(order any) ([]byte, error) { return printed(order), schema.Validate(order) },
		func(payload []byte) (any, error) { return parsed(payload), schema.Validate(parsed(payload)) },
	}
}

func protobufCodec(text string, files map[string]string) codec {
	files["order.proto"] = text
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(files)}
	compiled, err := (&protocompile.Compiler{Resolver: resolver}).Compile(soon(), "order.proto")
	must(err, "compile the schema")
	message := dynamicpb.NewMessage(compiled[0].Messages().Get(0))
	return codec{
		func(order any) ([]byte, error) {
			must(protojson.Unmarshal(printed(order), message), "create the message")
			return proto.Marshal(message)
		},
		func(payload []byte) (any, error) {
			err := proto.Unmarshal(payload, message)
			return parsed([]byte(protojson.Format(message))), err
		},
	}
}

// registry serializes with the text that the registry returns, so the codecs also check that text.
type registry struct{ *sr.Client }

func newRegistry(urls []string, options ...sr.ClientOpt) registry {
	client, err := sr.NewClient(append(options, sr.URLs(urls...))...)
	must(err, "registry client")
	return registry{client}
}

// schema registers the address and returns a version of the order that refers to it.
func (r registry) schema(f format, name string) sr.Schema {
	address, err := r.CreateSchema(soon(), "address."+f.extension, sr.Schema{Schema: f.text("address"), Type: f.kind})
	must(err, "register the address")
	reference := sr.SchemaReference{Name: f.reference, Subject: address.Subject, Version: address.Version}
	return sr.Schema{Schema: f.text(name), Type: f.kind, References: []sr.SchemaReference{reference}}
}

func (r registry) codec(f format, schema sr.Schema) codec {
	references := map[string]string{}
	for _, reference := range schema.References {
		found, err := r.SchemaByVersion(soon(), reference.Subject, reference.Version)
		must(err, "read a reference")
		references[reference.Name] = found.Schema.Schema
	}
	equal(f.kind, schema.Type, "schema type")
	return f.compile(schema.Schema, references)
}

// serialize returns a record with the order `name`. The mode is "register", "lookup", "latest" or "header".
func (r registry) serialize(topic string, f format, name, mode string) (Record, error) {
	var found sr.SubjectSchema
	var err error
	switch subject := topic + "-value"; mode {
	case "lookup":
		found, err = r.LookupSchema(soon(), subject, r.schema(f, name))
	case "latest":
		found, err = r.SchemaByVersion(soon(), subject, -1)
	default:
		found, err = r.CreateSchema(soon(), subject, r.schema(f, name))
	}
	if err != nil {
		return Record{}, err
	}
	encode, framing := r.codec(f, found.Schema).encode, &sr.ConfluentHeader{}
	if mode != "header" {
		value, err := sr.Encode(order(name), framing, found.ID, f.index, encode)
		return Record{Topic: topic, Value: value}, err
	}
	guid, err := framing.AppendEncodeGUID(nil, found.GUID, f.index)
	must(err, "encode the guid")
	value, err := encode(order(name))
	return Record{Topic: topic, Value: value, Headers: []Header{{schemaIDHeader, guid}}}, err
}

func (r registry) deserialize(f format, record Record) any {
	framed, framing := record.Value, &sr.ConfluentHeader{}
	if len(record.Headers) > 0 {
		framed = append(record.Headers[0].Value, framed...)
	}
	id, guid, payload, err := framing.DecodeIDOrGUID(framed)
	must(err, "decode the id")
	if f.index != nil {
		var index []int
		index, payload, err = framing.DecodeIndex(payload, 1)
		must(err, "decode the message index")
		equal(f.index, index, "message index")
	}
	var found sr.SubjectSchema
	if guid == "" {
		found.Schema, err = r.SchemaByID(soon(), id)
	} else {
		found, err = r.SchemaByGUID(soon(), guid)
	}
	must(err, "read the schema")
	order, err := r.codec(f, found.Schema).decode(payload)
	must(err, "decode")
	return order
}

// status returns the HTTP status of a call: 200 without an error, and 0 without a response.
func status(err error) int {
	if response, ok := errors.AsType[*sr.ResponseError](err); ok {
		return response.StatusCode
	}
	if err != nil {
		return 0
	}
	return 200
}

// addressNamed returns a schema that differs from all others by its name.
func (f format) addressNamed(name string) sr.Schema {
	return sr.Schema{Schema: strings.ReplaceAll(f.text("address"), "Address", name), Type: f.kind}
}
