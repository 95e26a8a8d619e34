package api

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/server/web/problem"
)

// strictQueryParser parses query parameters like the gateway's parser, but rejects those that the
// gateway would ignore. A misspelled parameter must not be dropped silently, and a filter that an
// unset variable has left empty must not match everything. Durations, times and booleans have the
// same syntax as on the command line.
type strictQueryParser struct{ runtime.DefaultQueryParser }

// Parse implements runtime.QueryParameterParser.
func (q strictQueryParser) Parse(msg proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	normalized := make(url.Values, len(values))
	for name, texts := range values {
		path := strings.Split(name, ".")
		field := findField(msg.ProtoReflect().Descriptor(), path)
		if filter.HasCommonPrefix(path) || field == nil {
			return fmt.Errorf("%s is not a parameter of this path", problem.Quote(name))
		}
		for _, text := range texts {
			value, err := normalizeParam(field, text)
			if err != nil {
				return fmt.Errorf("%s: got %s: %w", name, problem.Quote(text), err)
			}
			normalized.Add(name, value)
		}
	}
	return q.DefaultQueryParser.Parse(msg, normalized, filter)
}

// normalizeParam validates the text of a parameter, and converts it to the syntax that the gateway
// expects for its field.
func normalizeParam(field protoreflect.FieldDescriptor, text string) (string, error) {
	switch {
	case text == "" && isCursorParam(field):
		return text, nil
	case text == "", strings.TrimSpace(text) == "" && !isVerbatim(field):
		return "", errors.New("want a value, or leave the parameter out")
	case !utf8.ValidString(text):
		return "", errors.New("want UTF-8")
	case field.Name() == "consistency":
		return strings.ToUpper(text), nil
	case field.Kind() == protoreflect.BoolKind:
		on, err := quantity.ParseBool(text)
		return strconv.FormatBool(on), err
	case field.Message() == nil:
		return text, nil
	}
	switch field.Message().FullName() {
	case "google.protobuf.Duration":
		if text == "0" {
			return "0s", nil
		}
		d, err := quantity.ParseDuration(text)
		return d.String(), err
	case "google.protobuf.Timestamp":
		t, err := quantity.ParseTime(text, time.UTC)
		return t.Format(time.RFC3339Nano), err
	}
	return text, nil
}

// isCursorParam reports whether a parameter is a position to resume from. Such a parameter may be
// empty, which means the start.
func isCursorParam(field protoreflect.FieldDescriptor) bool {
	return field.Kind() == protoreflect.StringKind && (field.Name() == "page_token" || field.Name() == "since")
}

// isVerbatim reports whether a parameter is an identifier chosen by the application, which may
// consist only of spaces.
func isVerbatim(field protoreflect.FieldDescriptor) bool {
	return field.Name() == "name" || field.Name() == "unique_key" || field.Name() == "request_id"
}

// findField returns the field of a message at a path of field names, or nil if there is no such
// field.
func findField(m protoreflect.MessageDescriptor, path []string) protoreflect.FieldDescriptor {
	for i, name := range path {
		field := m.Fields().ByTextName(name)
		switch {
		case field == nil:
			return nil
		case i == len(path)-1:
			return field
		case field.Message() == nil || field.IsList():
			return nil
		}
		m = field.Message()
	}
	return nil
}

// checkDryRun rejects a request whose query asks for a dry run, unless its message has
// validate_only set. The gateway ignores the query of a route whose body is the whole message, so
// the call would otherwise take effect.
func checkDryRun(u *url.URL, m any) error {
	validated, supported := m.(interface{ GetValidateOnly() bool })
	if u.RawQuery == "" || (supported && validated.GetValidateOnly()) {
		return nil
	}
	values := u.Query()
	for _, name := range []string{"validate_only", "validateOnly", "dry_run", "dryRun", "dry-run"} {
		switch on, err := quantity.ParseBool(values.Get(name)); {
		case !values.Has(name), err == nil && !on:
		case supported:
			return malformedError(name + ` is not a parameter of this path: send "validate_only": true in the body`)
		default:
			return malformedError(name + ": this call has no dry run")
		}
	}
	return nil
}
