package quantity

import "strings"

// ParseBool parses true or false, yes or no, on or off, and 1 or 0, ignoring case.
func ParseBool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, &ParseError{Problem: "not a boolean", Want: "true or false"}
}
