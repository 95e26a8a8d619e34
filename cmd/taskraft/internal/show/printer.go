package show

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/jsoncodec"
)

// Format is an output format, as selected with -o.
type Format string

// The output formats that -o accepts.
const (
	Tabular Format = "table"
	Wide    Format = "wide"
	JSON    Format = "json"
	JSONL   Format = "jsonl"
	YAML    Format = "yaml"
	Name    Format = "name"
)

// Formats lists the names of all formats, for validation and shell completion.
var Formats = []string{string(Tabular), string(Wide), string(JSON), string(JSONL), string(YAML), string(Name)}

// Printer prints to one writer in one format.
type Printer struct {
	Out    io.Writer
	Format Format
	Color  bool
}

// IsHumanReadable reports whether the format is meant for humans, which is true of table and wide.
func (p *Printer) IsHumanReadable() bool { return p.Format == Tabular || p.Format == Wide }

// PrintObject prints a single object. It prints name for -o name, calls describe for table and
// wide, and otherwise encodes v as JSON or YAML.
func (p *Printer) PrintObject(v any, name string, describe func(io.Writer) error) error {
	switch p.Format {
	case Tabular, Wide:
		return describe(p.Out)
	case Name:
		_, err := fmt.Fprintln(p.Out, name)
		return err
	}
	data, err := Marshal(v)
	if err != nil {
		return err
	}
	switch p.Format {
	case JSONL:
		data = append(data, '\n')
	case YAML:
		data, err = new(yamlWriter).appendDocument(nil, data)
	default:
		data, err = appendIndented(nil, data, "")
		data = append(data, '\n')
	}
	if err != nil {
		return err
	}
	_, err = p.Out.Write(data)
	return err
}

// Marshal returns v as compact JSON with the API's field names. Protobuf messages include their
// zero values, so that a program finds every counter.
func Marshal(v any) ([]byte, error) { return appendJSON(nil, v) }

// appendJSON appends the result of Marshal to b.
func appendJSON(b []byte, v any) ([]byte, error) {
	m, ok := v.(proto.Message)
	if !ok {
		data, err := json.Marshal(v)
		return append(b, data...), err
	}
	if b, ok := jsoncodec.AppendWithDefaults(b, m); ok {
		return b, nil
	}
	data, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode json: %w", err)
	}
	out := bytes.NewBuffer(b) // protojson deliberately varies its white space
	if err := json.Compact(out, data); err != nil {
		return nil, fmt.Errorf("compact json: %w", err)
	}
	return out.Bytes(), nil
}

// appendIndented appends the indented form of JSON to b. Every line but the first starts with prefix.
func appendIndented(b, data []byte, prefix string) ([]byte, error) {
	out := bytes.NewBuffer(b)
	if err := json.Indent(out, data, prefix, "  "); err != nil {
		return nil, fmt.Errorf("indent json: %w", err)
	}
	return out.Bytes(), nil
}
