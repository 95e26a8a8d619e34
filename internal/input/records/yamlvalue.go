package records

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

const (
	maxExpansion = 8 << 20   // bytes that the aliases of one record may stand for,
	maxDocument  = 256 << 20 // and those of all records of a document together
	nodeBytes    = 32        // counted for a value besides its text
	maxDepth     = 1000
)

// The words and numbers of YAML 1.2's core schema that JSON has, too. Numbers such as 0x1F or 01234 stay text: they are
// more often names than quantities. So do those that may be telephone numbers, whose plus must not get lost.
var (
	yamlNull   = regexp.MustCompile(`^(|~|null|Null|NULL)$`)
	yamlTrue   = regexp.MustCompile(`^(true|True|TRUE)$`)
	yamlFalse  = regexp.MustCompile(`^(false|False|FALSE)$`)
	yamlNumber = regexp.MustCompile(`^([-+]?)(0|[1-9][0-9]*|)(\.[0-9]*|)((?:[eE][-+]?[0-9]+)?)$`)
	telephone  = regexp.MustCompile(`^\+[0-9]{7,15}$`)
)

// reading is how words such as true, and numbers, are read.
type reading int

const (
	byKey   reading = iota // as the next key says, and until then as values
	asTexts                // as they are written
	asValues
)

// expansion turns nodes into what package json writes, with aliases and merges resolved.
type expansion struct {
	room    int // for what aliases stand for, in bytes
	depth   int
	aliases int // that this value is within
	options Options
	reading reading
	doubts  []string
}

// under returns the value of a key. What it is read as holds for all that is in it.
func (e *expansion) under(key string, n *yaml.Node) (any, error) {
	if e.reading != byKey {
		return e.value(n)
	}
	switch {
	case slices.Contains(e.options.Texts, key):
		e.reading = asTexts
	case slices.Contains(e.options.Values, key):
		e.reading = asValues
	}
	defer func() { e.reading = byKey }()
	return e.value(n)
}

func (e *expansion) value(n *yaml.Node) (any, error) {
	if e.aliases > 0 {
		e.room -= len(n.Value) + nodeBytes
	}
	if e.room < 0 {
		return nil, wrong(n.Line, "aliases make the document too large: use fewer aliases, or split it")
	}
	if e.depth++; e.depth > maxDepth {
		return nil, wrong(n.Line, "more than %d levels of nesting, or an alias that refers to itself", maxDepth)
	}
	defer func() { e.depth-- }()
	switch n.Kind {
	case yaml.AliasNode:
		e.aliases++
		defer func() { e.aliases-- }()
		return e.value(n.Alias)
	case yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i, item := range n.Content {
			var err error
			if list[i], err = e.value(item); err != nil {
				return nil, err
			}
		}
		return list, nil
	case yaml.MappingNode:
		return e.object(n)
	default:
		if n.Style == 0 && e.aliases == 0 && syntaxhint.IsCurlyQuoted(n.Value) {
			if e.reading == byKey && e.options.Texts != nil { // a setting, such as a cron expression, and not free text
				return nil, wrong(n.Line, "%.60s: %s", n.Value, syntaxhint.CurlyQuotes)
			}
			e.doubts = append(e.doubts, fmt.Sprintf("%.60s keeps its quotes, because %s", n.Value, syntaxhint.CurlyQuotes))
		}
		if e.aliases == 0 {
			e.doubts = append(e.doubts, scalarSlips(n)...)
		}
		return scalar(n, e.reading == asTexts)
	}
}

// object resolves a mapping: its own keys come before merged ones, and of these the first.
func (e *expansion) object(n *yaml.Node) (map[string]any, error) {
	object := make(map[string]any, len(n.Content)/2)
	var merged []*yaml.Node
	for i := 0; i < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag == "!!merge" {
			merged = append(merged, value)
			continue
		}
		name, err := keyName(key)
		if err != nil {
			return nil, err
		}
		if _, twice := object[name]; twice {
			return nil, wrong(key.Line, "%s: duplicate key", name)
		}
		if e.aliases == 0 {
			e.doubts = append(e.doubts, memberSlips(n, key, value)...)
		}
		if object[name], err = e.under(name, value); err != nil {
			return nil, err
		}
	}
	for _, from := range merged {
		if err := e.merge(object, from); err != nil {
			return nil, err
		}
	}
	return object, nil
}

// merge adds the keys of a mapping, or of a list of them, that object does not have.
func (e *expansion) merge(object map[string]any, from *yaml.Node) error {
	value, err := e.value(from)
	if err != nil {
		return err
	}
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	for _, item := range list {
		more, ok := item.(map[string]any)
		if !ok {
			return wrong(from.Line, "<<: want a mapping, or a list of them")
		}
		for name, v := range more {
			if _, own := object[name]; !own {
				object[name] = v
			}
		}
	}
	return nil
}

// keyName is a key as it was written.
func keyName(key *yaml.Node) (string, error) {
	if key.Kind == yaml.AliasNode {
		key = key.Alias
	}
	if key.Kind != yaml.ScalarNode {
		return "", wrong(key.Line, "a list or mapping is used as a key: JSON keys must be strings")
	}
	return key.Value, nil
}

// scalar is a value as it was written. Only plain text can be something else than text; text: only null can.
func scalar(n *yaml.Node, text bool) (any, error) {
	const quoted = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	tagged := n.Style&yaml.TaggedStyle != 0
	number := n.Tag == "!!int" || n.Tag == "!!float"
	value, isDecimal := jsonNumber(n.Value)
	switch {
	case tagged && !number && n.Tag != "!!bool" && n.Tag != "!!null", !tagged && n.Style&quoted != 0:
		return n.Value, nil
	case yamlNull.MatchString(n.Value) && !number:
		return nil, nil
	case text, telephone.MatchString(n.Value) && !tagged:
		return n.Value, nil
	case yamlTrue.MatchString(n.Value):
		return true, nil
	case yamlFalse.MatchString(n.Value):
		return false, nil
	case isDecimal:
		return value, nil
	case tagged:
		return nil, wrong(n.Line, "%s %s: JSON has no such value", n.Tag, n.Value)
	case strings.HasPrefix(strings.TrimLeft(strings.ToLower(n.Value), "+-"), ".inf"), strings.EqualFold(n.Value, ".nan"):
		return nil, wrong(n.Line, "%s: JSON has no such number: write it in quotes if it is text", n.Value)
	}
	return n.Value, nil
}

// jsonNumber returns a number with all its digits as JSON writes it: without a plus, and with digits on both sides of a point.
func jsonNumber(text string) (n json.Number, ok bool) {
	m := yamlNumber.FindStringSubmatch(text)
	if m == nil || m[2] == "" && len(m[3]) < 2 {
		return "", false
	}
	sign, whole, fraction, exponent := strings.TrimPrefix(m[1], "+"), m[2], m[3], m[4]
	if whole == "" {
		whole = "0"
	}
	if fraction == "." {
		fraction = ""
	}
	return json.Number(sign + whole + fraction + exponent), true
}
