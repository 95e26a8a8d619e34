package cron

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// zonePrefix is how other programs put the time zone before a rule.
var zonePrefix = regexp.MustCompile(`^(?:CRON_TZ|TZ)=(\S+)\s+(.*)$`)

// Normalize returns a rule and a time zone, as people type them, in the form that Parse takes:
// names of days and months in any case and length, ranges of days across Sunday, units
// of @every as in "1 day", CRON_TZ= before the rule, zones in any case. What Parse takes
// already stays as it is, so that it stays equal to what is stored.
//
// It is for the entrances of the API. A rule that is stored was read by the version that
// stored it, and keeps its meaning.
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

// longNames are the names of which fields have the first three letters.
var longNames = strings.Fields("SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY " +
	"JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER")

// normalize shortens names, and lists the days of a range across Sunday.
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
