package show

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"go.yaml.in/yaml/v3"
	"pgregory.net/rapid"
)

// libraryYAML converts JSON to YAML with the library's encoder.
func libraryYAML(data []byte) ([]byte, error) {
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
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: v, Style: referenceStyle(v)}, nil
	case json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: v.String()}, nil
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)}, nil
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}, nil
}

var numberLikePattern = regexp.MustCompile(`^([-+]?\.?[0-9]|[-+]\.?_|\._)[0-9a-fA-FxXoObB_.,:+\-TtZz ]*$`)

func referenceStyle(s string) yaml.Style {
	special := strings.ContainsFunc(s, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) })
	bare := strings.TrimSpace(s)
	if special || (s != bare && s != bare+"\n") || slices.Contains(nonStringWords, strings.ToLower(s)) || numberLikePattern.MatchString(s) {
		return yaml.DoubleQuotedStyle
	}
	return 0
}

var yamlTexts = rapid.OneOf(
	rapid.StringOf(rapid.SampledFrom([]rune("0123abefnoxyzENOT-+.:_~=<>!&*?|%@`'\"#,[]{}\\ \t\n\r\x00\x1b\x7f\u0085\u00a0\u2028\ufeff\ufffdé日😀"))),
	rapid.StringOfN(rapid.RuneFrom(nil, &unicode.RangeTable{R16: []unicode.Range16{{Lo: ' ', Hi: '~', Stride: 1}}}), 0, 4, -1),
	rapid.StringMatching(`[-+._0-9eEx:s ]{1,6}`),
	rapid.StringMatching(`[a:#'? \n-]{1,8}`),
	rapid.StringMatching(`[a' ]{125,131}`),
	rapid.StringMatching(`(?i)(null|true|off|y|\.nan|[-+]?\.inf|<<|---|\.\.\.)[ a]?`),
	rapid.String(),
)

func jsonValues(depth int) *rapid.Generator[any] {
	kinds := []*rapid.Generator[any]{yamlTexts.AsAny(), rapid.SampledFrom([]any{nil, true, false, 0, -1.5, 1e30}).AsAny()}
	if depth > 0 {
		inner := jsonValues(depth - 1)
		kinds = append(kinds, rapid.SliceOfN(inner, 0, 3).AsAny(), rapid.MapOfN(yamlTexts, inner, 0, 3).AsAny())
	}
	return rapid.OneOf(kinds...)
}

func TestYAMLEqualsTheLibrarysOutput(t *testing.T) {
	values := rapid.SliceOfN(jsonValues(3), 20, 20)
	rapid.Check(t, func(t *rapid.T) {
		for _, v := range values.Draw(t, "values") {
			data, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			want, err := libraryYAML(data)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := toYAML(data); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s becomes\n%s\nwant\n%s\nerror: %v", data, got, want, err)
			}
		}
	})
}

// Every short string of YAML's special characters must survive, whatever the seed of the property test.
func TestShortStringsReadBackFromYAML(t *testing.T) {
	texts := []string{""}
	for i := 0; len(texts[i]) < 4; i++ {
		for _, c := range `+-._0e"'\:# ` {
			texts = append(texts, texts[i]+string(c))
		}
	}
	for _, text := range texts {
		data, err := json.Marshal(text)
		if err == nil {
			data, err = toYAML(data)
		}
		var got any
		if err = errors.Join(err, yaml.Unmarshal(data, &got)); err != nil || got != text {
			t.Fatalf("%q becomes %s, which reads as %#v: %v", text, data, got, err)
		}
	}
}
