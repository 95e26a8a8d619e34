package crontab

import (
	"fmt"
	"hash/fnv"
	"regexp"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/cluster/cron"
)

// sixthTimeFieldPattern matches a day of the week or a year, which is the last field of a six-field
// cron expression.
var sixthTimeFieldPattern = regexp.MustCompile(`(?i)^(?:(?:[*?~]|(?-i:L)|\d+|sun(?:day)?|mon(?:day)?|tue(?:s|sday)?|wed(?:nesday)?|thu(?:rs?|rsday)?|fri(?:day)?|sat(?:urday)?)L?[-,/#~]?)+$`)

// fieldBounds holds the lowest and highest value of each field.
var fieldBounds = [5][2]int{{0, 59}, {0, 23}, {1, 31}, {1, 12}, {0, 7}}

// convertCronExpression converts the time fields of a crontab line into a cron expression for a
// schedule, which fires at the same times. seed determines the values of random ranges, so that
// they stay the same when the line is imported again.
func convertCronExpression(fields []string, seed string) (string, error) {
	if len(fields) == len(fieldBounds) {
		for i, field := range fields {
			items := strings.Split(field, ",")
			for j, item := range items {
				var err error
				if items[j], err = resolveRandomRange(item, i, seed); err != nil {
					return "", fmt.Errorf("field %d: %w", i+1, err)
				}
				items[j] = clampStep(items[j], i)
			}
			fields[i] = strings.Join(items, ",")
		}
	}
	rule, _, err := cron.Normalize(strings.Join(fields, " "), "")
	return rule, err
}

// resolveRandomRange replaces a random range, such as 0~30, with one of its values. Either end of
// the range may be omitted.
func resolveRandomRange(item string, field int, seed string) (string, error) {
	from, to, random := strings.Cut(item, "~")
	if !random {
		return item, nil
	}
	limits := fieldBounds[field]
	for i, text := range []string{from, to} {
		if text == "" {
			continue
		}
		n, err := strconv.Atoi(text)
		if err != nil || n < limits[0] || n > limits[1] {
			return "", fmt.Errorf("%q: want a random range of numbers within %d~%d", item, fieldBounds[field][0], fieldBounds[field][1])
		}
		limits[i] = n
	}
	sum := fnv.New32a()
	fmt.Fprint(sum, field, seed)
	return strconv.Itoa(limits[0] + int(sum.Sum32()%uint32(limits[1]-limits[0]+1))), nil
}

// clampStep rewrites an item of a cron field whose step exceeds the field's highest value, such as
// */60 for minutes. Cron fires only at the first value of such a range. The star of a day field is
// kept, because it determines how cron combines the day of the month with the day of the week.
func clampStep(item string, field int) string {
	span, text, _ := strings.Cut(item, "/")
	step, err := strconv.Atoi(text)
	switch high := fieldBounds[field][1]; {
	case err != nil || step <= high:
		return item
	case span == "*" && field < 2:
		return "0"
	case span == "*" || field >= 2:
		return span + "/" + strconv.Itoa(high)
	}
	if _, err := cron.Parse([]string{span + " * * * *", "* " + span + " * * *"}[field], ""); err != nil {
		return span // the caller's parser reports why the span is invalid
	}
	first, _, _ := strings.Cut(span, "-")
	return first
}
