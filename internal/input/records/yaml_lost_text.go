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

// commentAfterValueWarnings warns about a value such as "issue #12", whose end is read as a
// comment. That may be intended.
func commentAfterValueWarnings(n *yaml.Node) []string {
	if n.Style == 0 && n.Value != "" && unspacedCommentPattern.MatchString(n.LineComment) {
		return []string{describeLostText(n.LineComment, "a comment")}
	}
	return nil
}

// checkScalar rejects unquoted text that YAML partly interprets as its own syntax.
func checkScalar(n *yaml.Node) error {
	switch {
	case n.Style == yaml.TaggedStyle && strings.HasPrefix(n.Tag, "!") && !strings.HasPrefix(n.Tag, "!!"):
		return errorAtLine(n.Line, "%s", describeLostText(n.Tag, "a tag"))
	case isOmitted(n) && n.Anchor != "":
		return errorAtLine(n.Line, "%s", describeLostText("&"+n.Anchor, "an anchor"))
	}
	return nil
}

// checkMissingValue rejects a key that has no value because YAML has read the intended value as
// something else. For example, in "color: #fff" the value is read as a comment.
func checkMissingValue(mapping, key, value *yaml.Node) error {
	switch comment := cmp.Or(key.LineComment, value.LineComment); {
	case !isOmitted(value):
	case unspacedCommentPattern.MatchString(comment):
		return errorAtLine(key.Line, "%s", describeLostText(comment, "a comment"))
	case mapping.Style&yaml.FlowStyle != 0:
		return errorAtLine(key.Line, "%.60q is read as a key without a value: put a space after each colon, and quote text that contains commas or braces", key.Value)
	}
	return nil
}

func describeLostText(text, readAs string) string {
	return fmt.Sprintf("%.60q is read as %s, and is not part of the value: quote the value", text, readAs)
}
