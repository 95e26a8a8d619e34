package taskinput

import (
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// scalarKinds maps each scalar kind to the wrapper message through which protojson decodes it, and
// to the expected form for errors.
var scalarKinds = map[protoreflect.Kind]struct {
	wrapper proto.Message
	want    string
}{
	protoreflect.StringKind:  {new(wrapperspb.StringValue), "text"},
	protoreflect.BoolKind:    {new(wrapperspb.BoolValue), "true or false"},
	protoreflect.Int32Kind:   {new(wrapperspb.Int32Value), "a whole number"},
	protoreflect.Uint32Kind:  {new(wrapperspb.UInt32Value), "a whole number, 0 or more"},
	protoreflect.Int64Kind:   {new(wrapperspb.Int64Value), "a whole number"},
	protoreflect.Uint64Kind:  {new(wrapperspb.UInt64Value), "a whole number, 0 or more"},
	protoreflect.Fixed64Kind: {new(wrapperspb.UInt64Value), "a whole number, 0 or more"},
	protoreflect.DoubleKind:  {new(wrapperspb.DoubleValue), "a number"},
	protoreflect.BytesKind:   {new(wrapperspb.BytesValue), "base64"},
}

// lineBreakRemover joins the lines into which tools wrap base64.
var lineBreakRemover = strings.NewReplacer("\r", "", "\n", "")

func isNumericKind(k protoreflect.Kind) bool {
	switch k {
	case protoreflect.StringKind, protoreflect.BoolKind, protoreflect.BytesKind, protoreflect.EnumKind, protoreflect.MessageKind:
		return false
	}
	return true
}

// readScalar decodes a value that is not a message.
func (r *reader) readScalar(path string, raw []byte, f protoreflect.FieldDescriptor) (protoreflect.Value, error) {
	switch f.Kind() {
	case protoreflect.EnumKind:
		return parseEnum(path, raw, f.Enum())
	case protoreflect.StringKind:
		if s, ok := decodeString(raw); ok { // fast path for nearly all values
			return protoreflect.ValueOfString(s), nil
		}
	}
	kind := scalarKinds[f.Kind()]
	if f.Kind() == protoreflect.Uint64Kind && f.ContainingMessage().IsMapEntry() { // an amount of a resource that a task needs or a worker has
		kind.want = "a whole number, or a size like 64GiB"
		if s, ok := decodeString(raw); ok {
			n, err := quantity.ParseAmount(s)
			if err != nil {
				return protoreflect.Value{}, fieldError(path, "got %s: %v", describeValue(raw), err)
			}
			return protoreflect.ValueOfUint64(n), nil
		}
	}
	if f.FullName() == "taskraft.v1.BroadcastSpec.require" {
		kind.want = "all, any or a number of workers"
		if n, ok := map[string]string{`"all"`: "0", `"any"`: "1"}[string(raw)]; ok {
			raw = []byte(n)
		}
	}
	if f.Name() == "priority" {
		kind.want = "a whole number from -100 to 100"
	} else if isNumericKind(f.Kind()) && len(raw) > 9 && strings.Trim(string(raw), `"0123456789`) == "" {
		// If this long number is rejected, it has overflowed the field's type. The error does not
		// name the type's maximum, because the field's own limit is far lower.
		kind.want = "a smaller number"
	}
	m := kind.wrapper.ProtoReflect().New()
	if err := protojson.Unmarshal(normalizeScalar(raw, f.Kind()), m.Interface()); err != nil {
		return protoreflect.Value{}, fieldError(path, "got %s, want %s", describeValue(raw), kind.want)
	}
	return m.Get(m.Descriptor().Fields().Get(0)), nil
}

// normalizeScalar rewrites an alternative form of a value to the form that protobuf's mapping
// expects.
func normalizeScalar(raw []byte, k protoreflect.Kind) []byte {
	s, isText := decodeString(raw)
	s = strings.TrimSpace(s)
	switch {
	case k == protoreflect.StringKind:
		if c := raw[0]; c != '"' && c != '{' && c != '[' && c != 'n' {
			return []byte(`"` + string(raw) + `"`) // a number with its original digits, or a boolean
		}
	case !isText:
	case k == protoreflect.BoolKind:
		if on, err := quantity.ParseBool(s); err == nil {
			return strconv.AppendBool(nil, on)
		}
	case k == protoreflect.BytesKind:
		return []byte(strconv.Quote(lineBreakRemover.Replace(s)))
	default:
		s = strings.Replace(s, "−", "-", 1) // the Unicode minus sign, as copied from web pages
		return []byte(strconv.Quote(strings.TrimPrefix(s, "+")))
	}
	return raw
}

// parseEnum accepts a value's number, its name, or its name without the enum's common prefix, as in
// run for AFTER_RUN. Names are case-insensitive.
func parseEnum(path string, raw []byte, d protoreflect.EnumDescriptor) (protoreflect.Value, error) {
	words := make([]string, 0, d.Values().Len())
	s, isText := decodeString(raw)
	s = strings.ToUpper(strings.ReplaceAll(strings.TrimSpace(s), "-", "_"))
	common := enumPrefix(d)
	for i := range d.Values().Len() {
		v := d.Values().Get(i)
		name := string(v.Name())
		if isText && (s == name || (v.Number() != 0 && s == strings.TrimPrefix(name, common))) {
			return protoreflect.ValueOfEnum(v.Number()), nil
		}
		if v.Number() != 0 {
			words = append(words, strings.ToLower(strings.TrimPrefix(name, common)))
		}
	}
	var n wrapperspb.Int32Value
	if !isText && raw[0] != 'n' && protojson.Unmarshal(raw, &n) == nil {
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n.GetValue())), nil
	}
	return protoreflect.Value{}, fieldError(path, "got %s, want %s", describeValue(raw), strings.Join(words, " or "))
}

// enumPrefix returns the common prefix of an enum's names, up to an underscore. It ignores the name
// of the zero value.
func enumPrefix(d protoreflect.EnumDescriptor) string {
	common := string(d.Values().Get(1).Name())
	for i := 1; i < d.Values().Len(); i++ {
		for name := string(d.Values().Get(i).Name()); common != "" && (!strings.HasPrefix(name, common) || name == common); {
			common = common[:strings.LastIndexByte(strings.TrimSuffix(common, "_"), '_')+1]
		}
	}
	return common
}
