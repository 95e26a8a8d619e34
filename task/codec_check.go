package task

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
)

// maxExactInteger is the magnitude up to which a float64 holds every integer.
const maxExactInteger = 1 << 53

// changedValueError describes a part of an input that would not survive JSON. It does not quote the
// value, which may be a secret.
type changedValueError struct {
	path    string // from the input to the part, as in .Items[2].Name
	problem string
}

func (e *changedValueError) Error() string { return "input" + e.path + ": " + e.problem }

// below prefixes the error's path with one step.
func (e *changedValueError) below(format string, step any) *changedValueError {
	e.path = fmt.Sprintf(format, step) + e.path
	return e
}

// checkJSONInput returns an error if encoding/json would silently drop or change a part of v. Call
// it only after v has been encoded, which proves that v has no cycle.
func checkJSONInput(v reflect.Value) error {
	if e := findChangedValue(v, false); e != nil {
		return e
	}
	return nil
}

// findChangedValue returns the first part of v that would arrive as a different value, or nil.
// isUntyped means that v is inside an interface, so the decoder does not know its type.
func findChangedValue(v reflect.Value, isUntyped bool) *changedValueError {
	if !v.IsValid() {
		return nil
	}
	info := jsonTypeOf(v.Type())
	if info.encodesItself || (info.pointerEncodesItself && v.CanAddr()) {
		return nil
	}
	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return &changedValueError{problem: "the string is not UTF-8, so its bytes would be replaced: use []byte"}
		}
	case reflect.Int, reflect.Int64, reflect.Uint, reflect.Uint64:
		if isUntyped && !fitsFloat(v) {
			return &changedValueError{problem: "an integer this large would be rounded in an interface: use a field of its type, or a string"}
		}
	case reflect.Pointer:
		return findChangedValue(v.Elem(), isUntyped)
	case reflect.Interface:
		return findChangedValue(v.Elem(), true)
	case reflect.Slice, reflect.Array:
		return findChangedElement(v, isUntyped)
	case reflect.Map:
		return findChangedEntry(v, isUntyped)
	case reflect.Struct:
		for _, field := range info.fields {
			if field.isDropped && !v.Field(field.index).IsZero() {
				return &changedValueError{path: "." + field.name, problem: `an unexported field would be dropped: export it, or tag it with json:"-"`}
			}
			if field.isDropped {
				continue
			}
			if e := findChangedValue(v.Field(field.index), isUntyped); e != nil {
				return e.below(".%s", field.name)
			}
		}
	}
	return nil
}

func fitsFloat(v reflect.Value) bool {
	if v.CanUint() {
		return v.Uint() <= maxExactInteger
	}
	return v.Int() >= -maxExactInteger && v.Int() <= maxExactInteger
}

func findChangedElement(list reflect.Value, isUntyped bool) *changedValueError {
	if list.Type().Elem().Kind() == reflect.Uint8 {
		if isUntyped && list.Kind() == reflect.Slice && list.Len() > 0 {
			return &changedValueError{problem: "bytes in an interface would arrive as base64 text: use a field of type []byte"}
		}
		return nil
	}
	for i := range list.Len() {
		if e := findChangedValue(list.Index(i), isUntyped); e != nil {
			return e.below("[%d]", i)
		}
	}
	return nil
}

func findChangedEntry(m reflect.Value, isUntyped bool) *changedValueError {
	for entry := m.MapRange(); entry.Next(); {
		key := entry.Key()
		if isUntyped && key.Kind() != reflect.String && !jsonTypeOf(key.Type()).encodesItself {
			return &changedValueError{problem: "the integer keys of a map in an interface would arrive as strings: use a field of the map's type"}
		}
		e := findChangedValue(key, false)
		if e == nil {
			e = findChangedValue(entry.Value(), isUntyped)
		}
		if e != nil {
			return e.below("[%#v]", key)
		}
	}
	return nil
}

// jsonType describes how encoding/json treats a type.
type jsonType struct {
	encodesItself, pointerEncodesItself bool
	fields                              []jsonField // of a struct, without those that are omitted on purpose
}

type jsonField struct {
	index     int
	name      string
	isDropped bool
}

// jsonTypes caches the *jsonType of each reflect.Type.
var jsonTypes sync.Map

func jsonTypeOf(t reflect.Type) *jsonType {
	if cached, ok := jsonTypes.Load(t); ok {
		return cached.(*jsonType)
	}
	info := &jsonType{encodesItself: hasMarshaler(t), pointerEncodesItself: hasMarshaler(reflect.PointerTo(t))}
	if t.Kind() == reflect.Struct {
		info.fields = jsonFields(t)
	}
	jsonTypes.Store(t, info)
	return info
}

func hasMarshaler(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// jsonFields lists the fields of a struct that hold its value. Locks and the internal state of a
// protobuf message are not among them.
func jsonFields(t reflect.Type) (fields []jsonField) {
	isMessage := reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
	for i := range t.NumField() {
		f := t.Field(i)
		target := f.Type
		if target.Kind() == reflect.Pointer {
			target = target.Elem()
		}
		isDropped := !f.IsExported() && !(f.Anonymous && target.Kind() == reflect.Struct)
		if f.Tag.Get("json") != "-" && target.PkgPath() != "sync" && !(isDropped && isMessage) {
			fields = append(fields, jsonField{index: i, name: f.Name, isDropped: isDropped})
		}
	}
	return fields
}
