package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

// yamlText reads documents one by one; a list in one has a record in each element.
type yamlText struct {
	text    *text
	head    []byte // the beginning of the text, to explain errors
	dec     *yaml.Decoder
	options Options
	rest    []*yaml.Node // of the list that is read
	room    int          // what the document may still grow to, in bytes
}

func newYAML(t *text, o Options, head []byte) next {
	y := &yamlText{text: t, head: bytes.Clone(head), dec: yaml.NewDecoder(t), options: o}
	return y.next
}

func (y *yamlText) next() (Record, error) {
	for len(y.rest) == 0 {
		if err := y.document(); err != nil {
			return Record{}, err
		}
	}
	node := y.rest[0]
	y.rest = y.rest[1:]
	e := expansion{room: min(y.room, maxExpansion), options: y.options}
	before := e.room
	value, err := e.value(node)
	y.room -= before - e.room
	if err != nil {
		return Record{}, err
	}
	data, err := json.Marshal(value)
	if err != nil {
		return Record{}, wrong(node.Line, "%w", err)
	}
	return y.text.whole(Record{Line: node.Line, Data: data, Doubts: e.doubts})
}

// document reads the next one. One without content, as behind a last separator, has no record.
func (y *yamlText) document() error {
	y.text.begin()
	var doc yaml.Node
	if err := y.dec.Decode(&doc); err != nil {
		return y.fault(err)
	}
	y.room = maxDocument
	root := &doc
	if doc.Kind == yaml.DocumentNode {
		root = doc.Content[0]
	}
	if root.Kind == yaml.MappingNode && len(root.Content) == 2 && root.Content[0].Value == y.options.List && root.Content[1].Kind == yaml.SequenceNode {
		root = root.Content[1]
	}
	switch {
	case root.Kind == yaml.SequenceNode:
		y.rest, y.text.empty = root.Content, false
	case root.Kind != yaml.ScalarNode || root.Tag != "!!null":
		y.rest = []*yaml.Node{root}
	}
	return nil
}

func (y *yamlText) fault(err error) error {
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	if y.text.err != nil {
		return y.text.fault(err)
	}
	line, cause := syntaxhint.ExplainYAMLError(err, y.head)
	return wrong(min(line, max(y.text.line, 1)), "YAML: %s", cause)
}
