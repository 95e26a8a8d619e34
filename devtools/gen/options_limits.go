package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// valueRange is the valid range of an option: nanoseconds of a duration, bytes of a string, or a
// number. It is parsed from the option's description, so that the documented limits are exactly the
// enforced ones.
type valueRange struct{ min, max int64 }

// optionsWithoutLimit lists the string options that are validated by their syntax instead of their
// size.
var optionsWithoutLimit = []string{"queue", "cmd", "payload_blob", "traceparent", "tracestate"}

const quantityPattern = `(a|-?\d+(?:,\d{3})*)(?: (ms|second|minute|hour|day|year|byte|KiB)s?)?`

var (
	limitPattern = regexp.MustCompile(`(?:[Ff]rom ` + quantityPattern + ` to|[Aa]t most) ` + quantityPattern + `[.,](?: |$)`)
	timeUnits    = map[string]time.Duration{
		"ms": time.Millisecond, "second": time.Second, "minute": time.Minute, "hour": time.Hour, "day": 24 * time.Hour, "year": 365 * 24 * time.Hour,
	}
)

// scalarType returns "string", "int", "bool" or "duration", and "" for any other type.
func (o taskOption) scalarType() string {
	switch {
	case o.Desc.IsList():
		return ""
	case timeKind(o.Field) == "duration", o.name == "backoff": // a pair of durations with one range
		return "duration"
	}
	return map[protoreflect.Kind]string{protoreflect.StringKind: "string", protoreflect.Int32Kind: "int", protoreflect.BoolKind: "bool"}[o.Desc.Kind()]
}

func (o taskOption) hasLimit() bool {
	return o.scalarType() != "" && o.scalarType() != "bool" && !slices.Contains(optionsWithoutLimit, o.name)
}

// parseLimit parses the range in a description. It fails unless there is exactly one valid range.
func parseLimit(scalar, description string) (l valueRange, ok bool) {
	found := limitPattern.FindAllStringSubmatch(description, -1)
	if len(found) != 1 {
		return l, false
	}
	m, ok := found[0], true
	if m[1] != "" {
		l.min, ok = parseQuantity(scalar, m[1], m[2])
	}
	upper, valid := parseQuantity(scalar, m[3], m[4])
	l.max = upper
	return l, ok && valid && l.min < l.max
}

func parseQuantity(scalar, number, unit string) (int64, bool) {
	factor := map[string]int64{"string byte": 1, "string KiB": 1 << 10, "int ": 1}[scalar+" "+unit]
	if scalar == "duration" {
		factor = int64(timeUnits[unit])
	}
	n, err := strconv.ParseInt(strings.NewReplacer("a", "1", ",", "").Replace(number), 10, 64)
	return n * factor, err == nil && factor != 0
}

func goLimits(options []taskOption) string {
	var b strings.Builder
	for _, o := range options {
		switch name := o.goName(); {
		case !o.hasLimit():
		case o.scalarType() == "string":
			fmt.Fprintf(&b, "Max%s = %d // bytes\n", name, o.max)
		case o.scalarType() == "int":
			fmt.Fprintf(&b, "Min%s = %d\nMax%[1]s = %[3]d\n", name, o.min, o.max)
		default:
			const ms = int64(time.Millisecond)
			fmt.Fprintf(&b, "Min%s = %d * time.Millisecond\nMax%[1]s = %[3]d * time.Millisecond\n", name, o.min/ms, o.max/ms)
		}
	}
	return "// The smallest and the largest value of each option.\nconst (\n" + b.String() + ")\n"
}

// sdkLimit formats the option's limit for an SDK: the maximum size of a string, or otherwise "(min,
// max)". Durations are in seconds.
func (o taskOption) sdkLimit() string {
	seconds := func(ns int64) string { return strconv.FormatFloat(time.Duration(ns).Seconds(), 'f', -1, 64) }
	switch o.scalarType() {
	case "string":
		return strconv.FormatInt(o.max, 10)
	case "int":
		return fmt.Sprintf("(%d, %d)", o.min, o.max)
	}
	return fmt.Sprintf("(%s, %s)", seconds(o.min), seconds(o.max))
}

func pythonLimits(options []taskOption) string {
	rows := map[string]string{}
	for _, o := range options {
		if o.hasLimit() {
			rows[o.scalarType()] += fmt.Sprintf("    %q: %s,\n", o.name, o.sdkLimit())
		}
	}
	return fmt.Sprintf("_INTEGERS = {\n%s}\n_SECONDS = {\n%s}\n_TEXTS = {\n%s}\n", rows["int"], rows["duration"], rows["string"])
}

func typeScriptLimits(options []taskOption) string {
	var b strings.Builder
	for _, o := range options {
		if o.hasLimit() {
			check := map[string]string{"string": "text", "int": "integer", "duration": "seconds"}[o.scalarType()]
			fmt.Fprintf(&b, "  %s: %s(%s),\n", o.name, check, strings.Trim(o.sdkLimit(), "()"))
		}
	}
	return "const LIMITS = {\n" + b.String() + "};\n"
}
