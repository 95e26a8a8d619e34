package show

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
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
	return p.printStructured(data)
}

func (p *Printer) printStructured(data []byte) error {
	var b bytes.Buffer
	switch p.Format {
	case JSONL:
		b.Write(data)
		b.WriteByte('\n')
	case YAML:
		text, err := toYAML(data)
		if err != nil {
			return err
		}
		b.Write(text)
	default:
		if err := json.Indent(&b, data, "", "  "); err != nil {
			return fmt.Errorf("indent json: %w", err)
		}
		b.WriteByte('\n')
	}
	_, err := p.Out.Write(b.Bytes())
	return err
}

// Marshal returns v as compact JSON with the API's field names. Protobuf messages include their
// zero values, so that a program finds every counter.
func Marshal(v any) ([]byte, error) {
	m, ok := v.(proto.Message)
	if !ok {
		return json.Marshal(v)
	}
	data, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode json: %w", err)
	}
	var b bytes.Buffer // protojson deliberately varies its white space
	if err := json.Compact(&b, data); err != nil {
		return nil, fmt.Errorf("compact json: %w", err)
	}
	return b.Bytes(), nil
}
