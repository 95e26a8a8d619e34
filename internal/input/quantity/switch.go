package quantity

import "strings"

// ParseBool reads what turns something on or off: true or false, yes or no, on or off,
// 1 or 0, in any case.
func ParseBool(s string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, &ParseError{Problem: "not a boolean", Want: "true or false"}
}
