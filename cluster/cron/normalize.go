package cron

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// zonePrefix matches the CRON_TZ= or TZ= prefix with which other cron implementations specify a
// time zone.
var zonePrefix = regexp.MustCompile(`^(?:CRON_TZ|TZ)=(\S+)\s+(.*)$`)

// Normalize converts a rule and a time zone from user input to the form that [Parse] accepts. It
// allows day and month names of any case and length, day ranges that wrap around Sunday, @every
// units such as "1 day", a CRON_TZ= prefix, and zone names in any case. A rule that Parse already
// accepts is unchanged, so that it still compares equal to a stored copy.
//
// Call it only where input enters the API. A stored rule was normalized by the version that stored
// it, and must keep its meaning.
func Normalize(expr, zone string) (rule, zoneName string, err error) {
	rule = strings.TrimSpace(expr)
	if m := zonePrefix.FindStringSubmatch(rule); m != nil {
		rule = m[2]
		if zone != "" && !strings.EqualFold(zone, m[1]) {
			return "", "", fmt.Errorf("the rule says %.64q and the time zone %.64q, want one of them", m[1], zone)
		}
		zone = m[1]
	}
	if zoneName, err = NormalizeZone(zone); err != nil {
		return "", "", err
	}
	if _, err := Parse(rule, zoneName); err == nil {
		return rule, zoneName, nil
	}
	name, arg, _ := strings.Cut(rule, " ")
	if strings.EqualFold(name, "@every") {
		if every, err := quantity.ParseDuration(arg); err == nil {
			rule = "@every " + every.String()
		}
	} else if parts := strings.Fields(rule); len(parts) == len(fields) {
		for i, f := range fields {
			parts[i] = f.normalize(parts[i])
		}
		rule = strings.Join(parts, " ")
	}
	_, err = Parse(rule, zoneName)
	return rule, zoneName, err
}

var namePattern = regexp.MustCompile(`[A-Za-z]{3,}`)

// longNames lists the full names of days and months. Expressions use their first three letters.
var longNames = strings.Fields("SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY " +
	"JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER")

// normalize abbreviates day and month names, and expands day ranges that wrap around Sunday.
func (f *fieldSpec) normalize(s string) string {
	if f.names == nil {
		return s
	}
	s = namePattern.ReplaceAllStringFunc(strings.ToUpper(s), func(name string) string {
		if slices.ContainsFunc(longNames, func(long string) bool { return strings.HasPrefix(long, name) }) {
			return name[:3]
		}
		return name
	})
	if f.max != 7 {
		return s
	}
	items := strings.Split(s, ",")
	for i, item := range items {
		items[i] = f.expandWrappingRange(item)
	}
	return strings.Join(items, ",")
}

// expandWrappingRange converts a day range that wraps around Sunday, such as SAT-MON, to a list of
// day numbers. It returns any other item unchanged.
func (f *fieldSpec) expandWrappingRange(item string) string {
	span, stepText, stepped := strings.Cut(item, "/")
	low, high, _ := strings.Cut(span, "-")
	from, err1 := f.parseValue(low)
	to, err2 := f.parseValue(high)
	step, err3 := strconv.Atoi(stepText)
	if !stepped {
		step, err3 = 1, nil
	}
	if err1 != nil || err2 != nil || err3 != nil || from <= to || step < 1 {
		return item
	}
	var days []string
	for day := from; day <= to+7; day += step {
		days = append(days, strconv.Itoa(day%7))
	}
	return strings.Join(days, ",")
}
