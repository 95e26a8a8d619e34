package records

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// cellType is the JSON type of a column's cells. The header names it after a colon: payload.width:number.
type cellType string

const (
	untyped  cellType = ""
	asText   cellType = "text"
	asNumber cellType = "number"
	asBool   cellType = "bool"
	asJSON   cellType = "json"
)

// cutType splits a header cell into the column's name and its type.
func cutType(cell string) (name string, t cellType) {
	for _, t := range []cellType{asText, asNumber, asBool, asJSON} {
		if name, ok := strings.CutSuffix(cell, ":"+string(t)); ok && strings.Contains(name, ".") {
			return name, t
		}
	}
	return cell, untyped
}

var jsonNumberPattern = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$`)

// parse returns the value of a cell. A number keeps all of its digits.
func (t cellType) parse(cell string) (any, error) {
	text := strings.TrimSpace(cell)
	switch t {
	case asNumber:
		text = strings.TrimPrefix(text, "+")
		if !jsonNumberPattern.MatchString(text) {
			return nil, fmt.Errorf("%.40q is not a number such as 1234.5: use a decimal point, and no thousands separators, units or leading zeros", cell)
		}
		return json.Number(text), nil
	case asBool:
		value, err := strconv.ParseBool(text)
		if err != nil {
			return nil, fmt.Errorf("%.40q is neither true nor false", cell)
		}
		return value, nil
	case asJSON:
		if !json.Valid([]byte(text)) {
			return nil, fmt.Errorf("%.40q is not JSON", cell)
		}
		if key, _, duplicate := findDuplicateKey([]byte(text)); duplicate {
			return nil, errors.New("duplicate key " + key)
		}
		return json.RawMessage(text), nil
	}
	return cell, nil
}

// typeWarnings warns, at most once per column, about a number or a boolean that will reach the
// handler as a string.
func (tab *tableReader) typeWarnings(cells []string) (warnings []string) {
	for i, cell := range cells[:min(len(cells), len(tab.columns))] {
		c, cell := &tab.columns[i], strings.TrimSpace(cell)
		if !c.needsTypeCheck || cell == "" {
			continue
		}
		c.needsTypeCheck = false // only the first non-empty cell of a column is checked
		likely := asNumber
		if strings.EqualFold(cell, "true") || strings.EqualFold(cell, "false") {
			likely = asBool
		} else if !jsonNumberPattern.MatchString(cell) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("%s: %s is sent as the string %q: name the column %[1]s:%[4]s if the handler expects a %[4]s, or %[1]s:text",
			c.name, cell, cell, likely))
	}
	return warnings
}
