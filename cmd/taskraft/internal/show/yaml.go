package show

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"
)

// toYAML converts JSON to YAML. It keeps the order of the keys, and quotes strings so that even
// YAML 1.1 parsers read them as strings.
func toYAML(data []byte) ([]byte, error) {
	dec := json.NewDecoder(bytes.NewReader(data))
	dec.UseNumber()
	n, err := decodeYAMLNode(dec)
	if err != nil {
		return nil, fmt.Errorf("convert to yaml: %w", err)
	}
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := enc.Encode(n); err != nil {
		return nil, fmt.Errorf("encode yaml: %w", err)
	}
	return b.Bytes(), nil
}

// errEndOfContainer signals the end of a JSON array or object.
var errEndOfContainer = errors.New("unexpected end")

// decodeYAMLNode reads the next JSON value as a YAML node.
func decodeYAMLNode(dec *json.Decoder) (*yaml.Node, error) {
	token, err := dec.Token()
	if err != nil {
		return nil, err
	}
	switch v := token.(type) {
	case json.Delim:
		n := &yaml.Node{Kind: yaml.MappingNode}
		switch v {
		case '[':
			n.Kind = yaml.SequenceNode
		case ']', '}':
			return nil, errEndOfContainer
		}
		for {
			child, err := decodeYAMLNode(dec)
			if errors.Is(err, errEndOfContainer) {
				return n, nil
			}
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
	case string:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: v, Style: stringStyle(v)}, nil
	case json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: v.String()}, nil
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)}, nil
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}, nil
}

// nonStringWords lists, in lower case, the words that some YAML parsers do not read as strings.
var nonStringWords = []string{"", "~", "null", "true", "false", "yes", "no", "on", "off", "y", "n", "=", "<<", ".inf", "-.inf", "+.inf", ".nan"}

// numberLikePattern matches text that could be read as a number, a date or a time.
var numberLikePattern = regexp.MustCompile(`^[-+]?\.?[0-9][0-9a-fA-FxXoObB_.,:+\-TtZz ]*$`)

// stringStyle returns the style in which every YAML parser reads s as the same string.
func stringStyle(s string) yaml.Style {
	special := strings.ContainsFunc(s, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) })
	bare := strings.TrimSpace(s)
	switch {
	case special, s != bare && s != bare+"\n":
		return yaml.DoubleQuotedStyle
	case slices.Contains(nonStringWords, strings.ToLower(s)), numberLikePattern.MatchString(s):
		return yaml.DoubleQuotedStyle
	}
	return 0 // the encoder adds quotes where YAML needs them
}
