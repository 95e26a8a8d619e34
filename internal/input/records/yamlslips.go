package records

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// gluedComment is a comment without the usual space, such as #fff or #12.
var gluedComment = regexp.MustCompile(`^#[^\s#]`)

func isOmitted(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Style == 0 && n.Value == "" }

// scalarSlips warns of unquoted text of which YAML reads a part as its own syntax.
func scalarSlips(n *yaml.Node) []string {
	switch {
	case n.Style == 0 && n.Value != "" && gluedComment.MatchString(n.LineComment):
		return droppedText(n.LineComment, "a comment")
	case n.Style == yaml.TaggedStyle && strings.HasPrefix(n.Tag, "!") && !strings.HasPrefix(n.Tag, "!!"):
		return droppedText(n.Tag, "a tag")
	case isOmitted(n) && n.Anchor != "":
		return droppedText("&"+n.Anchor, "an anchor")
	}
	return nil
}

// memberSlips warns of a key that has lost its value to YAML's syntax.
func memberSlips(mapping, key, value *yaml.Node) []string {
	switch comment := cmp.Or(key.LineComment, value.LineComment); {
	case !isOmitted(value):
	case gluedComment.MatchString(comment):
		return droppedText(comment, "a comment")
	case mapping.Style&yaml.FlowStyle != 0:
		return []string{fmt.Sprintf("%.60q is read as a key without a value: put a space after each colon, and quote text that contains commas or braces", key.Value)}
	}
	return nil
}

func droppedText(text, readAs string) []string {
	return []string{fmt.Sprintf("%.60q is read as %s, and is not part of the value: quote the value", text, readAs)}
}
