package settings

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

type pairsValue struct {
	p        *map[string]string
	maxItems int
	joined   bool // one flag may contain several comma-separated pairs
	// convert, unless it is nil, gets the pairs after each Set, and can reject them.
	convert func(map[string]string) error
}

// Pairs returns a Value for up to maxItems key=value pairs. Each pair needs its own flag, so a
// comma in a flag is part of the value.
func Pairs(p *map[string]string, maxItems int) Value { return &pairsValue{p: p, maxItems: maxItems} }

// JoinedPairs is like Pairs, but commas separate pairs even within one flag.
func JoinedPairs(p *map[string]string, maxItems int) Value {
	return &pairsValue{p: p, maxItems: maxItems, joined: true}
}

// PairsOf is like JoinedPairs, but parses each value with a Value that newValue returns.
func PairsOf[T any](p *map[string]T, maxItems int, newValue func(*T) Value) Value {
	convert := func(texts map[string]string) error {
		*p = make(map[string]T, len(texts))
		for _, key := range slices.Sorted(maps.Keys(texts)) {
			var value T
			if err := newValue(&value).Set([]string{texts[key]}); err != nil {
				return fmt.Errorf("%q: %w", key+"="+texts[key], err)
			}
			(*p)[key] = value
		}
		return nil
	}
	return &pairsValue{p: new(map[string]string), maxItems: maxItems, joined: true, convert: convert}
}

func (v *pairsValue) Set(texts []string) error {
	if len(texts) > v.maxItems {
		return &Invalid{Problem: "too many", Want: fmt.Sprintf("at most %d", v.maxItems)}
	}
	m := make(map[string]string, len(texts))
	for _, s := range texts {
		key, value, found := strings.Cut(s, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if !found || key == "" {
			return fmt.Errorf("%q: %w", s, &Invalid{Problem: "not a pair", Want: "key=value"})
		}
		if strings.ContainsFunc(key+value, unicode.IsControl) {
			return fmt.Errorf("%q: %w", s, &Invalid{Problem: "a control character", Want: "printable text"})
		}
		if old, duplicate := m[key]; duplicate && old != value {
			return fmt.Errorf("%q: %w", s, &Invalid{Problem: "key given twice with different values", Want: "each key once"})
		}
		m[key] = value
	}
	*v.p = m
	if v.convert != nil {
		return v.convert(m)
	}
	return nil
}

func (v *pairsValue) String() string {
	var out []string
	for key, value := range *v.p {
		out = append(out, strings.ReplaceAll(key+"="+value, ",", `\,`))
	}
	slices.Sort(out)
	return strings.Join(out, ",")
}

// parseSinglePair parses the text of a flag that holds exactly one pair, in which a comma is part
// of the value. An unescaped comma is rejected as ambiguous if it is followed by something that
// looks like another pair, or by nothing, as when a shell variable is unset.
func parseSinglePair(flag, s string) (string, error) {
	parts := splitCommas(s)
	for _, part := range parts[1:] {
		if !strings.Contains(part, "=") && !isBlank(part) {
			continue
		}
		if isBlank(part) {
			part = "KEY=VALUE"
		}
		return "", &Invalid{
			Problem: "one value with a comma, or two pairs?", Want: "one pair",
			Do: fmt.Sprintf(`give two as --%s '%s' --%s '%s', or one as --%s '%s'`,
				flag, strings.TrimSpace(parts[0]), flag, strings.TrimSpace(part), flag, strings.Join(parts, `\,`)),
		}
	}
	return strings.Join(parts, ","), nil
}

// splitCommas splits s at each comma that is not escaped with a backslash, and unescapes the other
// commas.
func splitCommas(s string) []string {
	var parts []string
	part := ""
	for {
		before, after, found := strings.Cut(s, ",")
		escaped := found && strings.HasSuffix(before, `\`)
		if escaped {
			part += strings.TrimSuffix(before, `\`) + ","
		} else {
			parts = append(parts, part+before)
			part = ""
		}
		if !found {
			return parts
		}
		s = after
	}
}
