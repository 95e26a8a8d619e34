package records

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// unspacedCommentPattern matches a comment without the usual space, such as #fff or #12.
var unspacedCommentPattern = regexp.MustCompile(`^#[^\s#]`)

func isOmitted(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Style == 0 && n.Value == "" }

// scalarWarnings warns about unquoted text that YAML partly interprets as its own syntax.
func scalarWarnings(n *yaml.Node) []string {
	switch {
	case n.Style == 0 && n.Value != "" && unspacedCommentPattern.MatchString(n.LineComment):
		return droppedTextWarning(n.LineComment, "a comment")
	case n.Style == yaml.TaggedStyle && strings.HasPrefix(n.Tag, "!") && !strings.HasPrefix(n.Tag, "!!"):
		return droppedTextWarning(n.Tag, "a tag")
	case isOmitted(n) && n.Anchor != "":
		return droppedTextWarning("&"+n.Anchor, "an anchor")
	}
	return nil
}

// missingValueWarnings warns about a key that has no value because YAML has read the intended value
// as something else. For example, in "color: #fff" the value is read as a comment.
func missingValueWarnings(mapping, key, value *yaml.Node) []string {
	switch comment := cmp.Or(key.LineComment, value.LineComment); {
	case !isOmitted(value):
	case unspacedCommentPattern.MatchString(comment):
		return droppedTextWarning(comment, "a comment")
	case mapping.Style&yaml.FlowStyle != 0:
		return []string{fmt.Sprintf("%.60q is read as a key without a value: put a space after each colon, and quote text that contains commas or braces", key.Value)}
	}
	return nil
}

func droppedTextWarning(text, readAs string) []string {
	return []string{fmt.Sprintf("%.60q is read as %s, and is not part of the value: quote the value", text, readAs)}
}
