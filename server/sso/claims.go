package sso

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/wildcard"
)

// claims holds the claims of an ID token or of a UserInfo response.
type claims map[string]any

// UnmarshalJSON keeps numbers exact.
func (c *claims) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode((*map[string]any)(c))
}

// lookup returns a claim, or nil. A dot in path selects a field of a nested object, as in
// realm_access.roles, unless the dot is part of a claim's name.
func (c claims) lookup(path string) any {
	if value, ok := c[path]; ok {
		return value
	}
	for i := strings.LastIndexByte(path, '.'); i >= 0; i = strings.LastIndexByte(path[:i], '.') {
		if inner, ok := c[path[:i]].(map[string]any); ok {
			return claims(inner).lookup(path[i+1:])
		}
	}
	return nil
}

// values returns a claim, or the elements of a list, as text. It leaves out objects and nested lists.
func (c claims) values(name string) (texts []string) {
	list, isList := c.lookup(name).([]any)
	if !isList {
		list = []any{c.lookup(name)}
	}
	for _, value := range list {
		switch value.(type) {
		case string, bool, json.Number:
			texts = append(texts, fmt.Sprint(value))
		}
	}
	return texts
}

func (c claims) isTrue(name string) bool { return slices.Contains(c.values(name), "true") }

// isDistributed reports whether the provider has omitted a claim that the user has, and sent a
// reference to another service instead (OpenID Connect Core 5.6.2). Entra ID does so for users in
// too many groups.
func (c claims) isDistributed(name string) bool {
	references, _ := c["_claim_names"].(map[string]any)
	outer, _, _ := strings.Cut(name, ".")
	return references[name] != nil || references[outer] != nil || (name == "groups" && c.isTrue("hasgroups"))
}

// matchesRule reports whether a claim's value matches want, the value of a rule. If isPattern is
// set, want may contain wildcards.
func matchesRule(want string, isPattern bool, value string) bool {
	if !isPattern {
		return value == want
	}
	if strings.Contains(want, "@") && strings.Count(value, "@") != 1 { // reject addresses such as a@evil.example@example.com
		return false
	}
	return wildcard.Match(want, value)
}
