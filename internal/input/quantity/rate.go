package quantity

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

var ratePattern = regexp.MustCompile(`^\s*([0-9]+)\s*(?:/|(?i:per)\s)\s*(\S.*)$`)

// ParseRate parses a count per period, such as 100/s, 10/min, 5 per minute or 5/10s.
func ParseRate(s string) (n uint64, period time.Duration, err error) {
	invalid := &ParseError{Problem: "not a rate", Want: "N/PERIOD, as in 100/s, 10/m or 5/10s"}
	m := ratePattern.FindStringSubmatch(s)
	if m == nil {
		return 0, 0, invalid
	}
	if n, err = strconv.ParseUint(m[1], 10, 64); err != nil {
		return 0, 0, invalid
	}
	text := m[2]
	if text[0] < '0' || text[0] > '9' {
		text = "1" + text
	}
	if period, err = ParseDuration(text); err != nil || period <= 0 {
		return 0, 0, invalid
	}
	return n, period, nil
}

// FormatRate formats a rate in the syntax of ParseRate.
func FormatRate(tokens uint32, period time.Duration) string {
	text := FormatDuration(period)
	if unit, ok := strings.CutPrefix(text, "1"); ok && (unit == "s" || unit == "m" || unit == "h" || unit == "ms") {
		text = unit
	}
	return strconv.FormatUint(uint64(tokens), 10) + "/" + text
}
