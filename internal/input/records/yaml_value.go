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
	maxRecordAliasBytes   = 8 << 20   // limit on the expansion of aliases in one record
	maxDocumentAliasBytes = 256 << 20 // limit on the expansion of aliases in a whole document
	nodeOverheadBytes     = 32        // charged for each value in addition to its text
	maxDepth              = 1000
)

// These patterns match the keywords and numbers of YAML 1.2's core schema that JSON also has.
// Numbers such as 0x1F or 01234 stay text, because they are more often names than quantities. So do
// possible telephone numbers, whose plus sign must not be lost.
var (
	yamlNull           = regexp.MustCompile(`^(|~|null|Null|NULL)$`)
	yamlTrue           = regexp.MustCompile(`^(true|True|TRUE)$`)
	yamlFalse          = regexp.MustCompile(`^(false|False|FALSE)$`)
	yamlNumber         = regexp.MustCompile(`^([-+]?)(0|[1-9][0-9]*|)(\.[0-9]*|)((?:[eE][-+]?[0-9]+)?)$`)
	phoneNumberPattern = regexp.MustCompile(`^\+[0-9]{7,15}$`)
)

// scalarMode determines how unquoted numbers and keywords such as true are converted.
type scalarMode int

const (
	// modeByKey converts them to numbers and booleans, but lets a key in Options.Texts or
	// Options.Values select another mode for its value.
	modeByKey scalarMode = iota
	// modeText keeps them as strings, exactly as they were written.
	modeText
	modeTyped
)

// yamlConverter converts YAML nodes to values that package json can encode, and resolves aliases
// and merges.
type yamlConverter struct {
	aliasBudget int // bytes to which aliases may still expand
	depth       int
	aliasDepth  int // number of aliases that enclose the current value
	options     Options
	mode        scalarMode
	warnings    []string
}

// convertMember converts the value of a key. If the key selects a scalarMode, that mode applies to
// everything within the value.
func (c *yamlConverter) convertMember(key string, n *yaml.Node) (any, error) {
	if c.mode != modeByKey {
		return c.convert(n)
	}
	switch {
	case slices.Contains(c.options.Texts, key):
		c.mode = modeText
	case slices.Contains(c.options.Values, key):
		c.mode = modeTyped
	}
	defer func() { c.mode = modeByKey }()
	return c.convert(n)
}

func (c *yamlConverter) convert(n *yaml.Node) (any, error) {
	if c.aliasDepth > 0 {
		c.aliasBudget -= len(n.Value) + nodeOverheadBytes
	}
	if c.aliasBudget < 0 {
		return nil, errorAtLine(n.Line, "aliases make the document too large: use fewer aliases, or split it")
	}
	c.depth++
	if c.depth > maxDepth {
		return nil, errorAtLine(n.Line, "more than %d levels of nesting, or an alias that refers to itself", maxDepth)
	}
	defer func() { c.depth-- }()
	switch n.Kind {
	case yaml.AliasNode:
		c.aliasDepth++
		defer func() { c.aliasDepth-- }()
		return c.convert(n.Alias)
	case yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i, item := range n.Content {
			var err error
			if list[i], err = c.convert(item); err != nil {
				return nil, err
			}
		}
		return list, nil
	case yaml.MappingNode:
		return c.convertMapping(n)
	default:
		if n.Style == 0 && c.aliasDepth == 0 && syntaxhint.IsCurlyQuoted(n.Value) {
			// The value is a setting, such as a cron expression, in which curly quotes are a
			// mistake. In free text they only deserve a warning.
			if c.mode == modeByKey && c.options.Texts != nil {
				return nil, errorAtLine(n.Line, "%.60s: %s", n.Value, syntaxhint.CurlyQuotes)
			}
			c.warnings = append(c.warnings, fmt.Sprintf("%.60s keeps its quotes, because %s", n.Value, syntaxhint.CurlyQuotes))
		}
		if err := checkScalar(n); err != nil {
			return nil, err
		}
		if c.aliasDepth == 0 {
			c.warnings = append(c.warnings, commentAfterValueWarnings(n)...)
		}
		return convertScalar(n, c.mode == modeText)
	}
}

// convertMapping converts a mapping. Its own keys take precedence over merged keys, and earlier
// merges over later ones.
func (c *yamlConverter) convertMapping(n *yaml.Node) (map[string]any, error) {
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
		if _, duplicate := object[name]; duplicate {
			return nil, errorAtLine(key.Line, "%s: duplicate key", name)
		}
		if err := checkMissingValue(n, key, value); err != nil {
			return nil, err
		}
		if object[name], err = c.convertMember(name, value); err != nil {
			return nil, err
		}
	}
	for _, from := range merged {
		if err := c.merge(object, from); err != nil {
			return nil, err
		}
	}
	return object, nil
}

// merge adds the keys of a mapping, or of a list of them, that object does not have.
func (c *yamlConverter) merge(object map[string]any, from *yaml.Node) error {
	value, err := c.convert(from)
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
			return errorAtLine(from.Line, "<<: want a mapping, or a list of them")
		}
		for name, v := range more {
			if _, own := object[name]; !own {
				object[name] = v
			}
		}
	}
	return nil
}

// keyName returns a mapping's key as it was written.
func keyName(key *yaml.Node) (string, error) {
	if key.Kind == yaml.AliasNode {
		key = key.Alias
	}
	if key.Kind != yaml.ScalarNode {
		return "", errorAtLine(key.Line, "a list or mapping is used as a key: JSON keys must be strings")
	}
	return key.Value, nil
}

// convertScalar converts a scalar. Quoted text stays a string. If keepText is set, so does every
// other scalar except null.
func convertScalar(n *yaml.Node, keepText bool) (any, error) {
	const quoted = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle
	tagged := n.Style&yaml.TaggedStyle != 0
	number := n.Tag == "!!int" || n.Tag == "!!float"
	value, isDecimal := jsonNumber(n.Value)
	switch {
	case tagged && !number && n.Tag != "!!bool" && n.Tag != "!!null", !tagged && n.Style&quoted != 0:
		return n.Value, nil
	case yamlNull.MatchString(n.Value) && !number:
		return nil, nil
	case keepText, phoneNumberPattern.MatchString(n.Value) && !tagged:
		return n.Value, nil
	case yamlTrue.MatchString(n.Value):
		return true, nil
	case yamlFalse.MatchString(n.Value):
		return false, nil
	case isDecimal:
		return value, nil
	case tagged:
		return nil, errorAtLine(n.Line, "%s %s: JSON has no such value", n.Tag, n.Value)
	case strings.HasPrefix(strings.TrimLeft(strings.ToLower(n.Value), "+-"), ".inf"), strings.EqualFold(n.Value, ".nan"):
		return nil, errorAtLine(n.Line, "%s: JSON has no such number: write it in quotes if it is text", n.Value)
	}
	return n.Value, nil
}

// jsonNumber rewrites a YAML number in JSON syntax, which has no plus sign and needs digits on both
// sides of a point. It keeps all digits.
func jsonNumber(text string) (n json.Number, ok bool) {
	m := yamlNumber.FindStringSubmatch(text)
	if m == nil || (m[2] == "" && len(m[3]) < 2) {
		return "", false
	}
	sign := strings.TrimPrefix(m[1], "+")
	whole := m[2]
	fraction := m[3]
	exponent := m[4]
	if whole == "" {
		whole = "0"
	}
	if fraction == "." {
		fraction = ""
	}
	return json.Number(sign + whole + fraction + exponent), true
}
