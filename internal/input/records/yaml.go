package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"go.yaml.in/yaml/v3"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

// yamlReader reads YAML documents one by one. A document that is a list yields one record for each
// element.
type yamlReader struct {
	text        *textReader
	head        []byte // the start of the text, for explaining errors
	dec         *yaml.Decoder
	options     Options
	pending     []*yaml.Node // the remaining records of the current document
	aliasBudget int          // bytes to which the document's aliases may still expand
}

func newYAMLReader(t *textReader, o Options, head []byte) nextFunc {
	y := &yamlReader{text: t, head: bytes.Clone(head), dec: yaml.NewDecoder(t), options: o}
	return y.next
}

func (y *yamlReader) next() (Record, error) {
	for len(y.pending) == 0 {
		if err := y.readDocument(); err != nil {
			return Record{}, err
		}
	}
	node := y.pending[0]
	y.pending = y.pending[1:]
	converter := yamlConverter{aliasBudget: min(y.aliasBudget, maxRecordAliasBytes), options: y.options}
	before := converter.aliasBudget
	value, err := converter.convert(node)
	y.aliasBudget -= before - converter.aliasBudget
	if err != nil {
		return Record{}, err
	}
	data, err := json.Marshal(value)
	if err != nil {
		return Record{}, errorAtLine(node.Line, "%w", err)
	}
	return y.text.checkUTF16(Record{Line: node.Line, Data: data, Doubts: converter.warnings})
}

// readDocument reads the next document into pending. An empty document, such as one after a
// trailing separator, has no records.
func (y *yamlReader) readDocument() error {
	y.text.beginRecord()
	var doc yaml.Node
	if err := y.dec.Decode(&doc); err != nil {
		return y.wrapError(err)
	}
	y.aliasBudget = maxDocumentAliasBytes
	root := &doc
	if doc.Kind == yaml.DocumentNode {
		root = doc.Content[0]
	}
	if root.Kind == yaml.MappingNode && len(root.Content) == 2 && root.Content[0].Value == y.options.List && root.Content[1].Kind == yaml.SequenceNode {
		root = root.Content[1]
	}
	switch {
	case root.Kind == yaml.SequenceNode:
		y.pending, y.text.mustHaveRecords = root.Content, false
	case root.Kind != yaml.ScalarNode || root.Tag != "!!null":
		y.pending = []*yaml.Node{root}
	}
	return nil
}

func (y *yamlReader) wrapError(err error) error {
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	if y.text.err != nil {
		return y.text.wrapError(err)
	}
	line, cause := syntaxhint.ExplainYAMLError(err, y.head)
	return errorAtLine(min(line, max(y.text.line, 1)), "YAML: %s", cause)
}
