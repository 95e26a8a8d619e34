package record

import (
	"reflect"
	"strconv"
	"testing"
)

// TestSharedExtrasAreBounded checks that the cache stays bounded when each task has its own key.
func TestSharedExtrasAreBounded(t *testing.T) {
	var all SharedExtras
	for i := range 2*maxCachedConcurrencyKeys + 1 {
		all.Add(&TaskExtras{RareExtras: &NoRareExtras, ConcurrencyKey: strconv.Itoa(i)})
		if x, ok := all.ForKey(strconv.Itoa(i)); !ok || len(all) > maxCachedConcurrencyKeys {
			t.Fatalf("after %d keys: %d are there, the last one is %v", i+1, len(all), x)
		}
	}
}

// TestIsEmptyCoversEveryRareField sets each field of RareExtras in turn, and checks that hasNoFieldSet
// notices it.
func TestIsEmptyCoversEveryRareField(t *testing.T) {
	if !reflect.ValueOf(NoRareExtras).IsZero() || !NoRareExtras.hasNoFieldSet() {
		t.Errorf("plain tasks have the extras %+v", NoRareExtras)
	}
	for f := range reflect.TypeFor[RareExtras]().Fields() {
		var x RareExtras
		switch v := reflect.ValueOf(&x).Elem().FieldByIndex(f.Index); {
		case f.Name == "pool":
			x.pool = "labels"
		case v.Kind() == reflect.Pointer:
			v.Set(reflect.New(f.Type.Elem()))
		case v.Kind() == reflect.Slice:
			v.Set(reflect.MakeSlice(f.Type, 1, 1))
		case v.Kind() == reflect.String:
			v.SetString("x")
		case v.Kind() == reflect.Bool:
			v.SetBool(true)
		default:
			v.Set(reflect.ValueOf(7).Convert(f.Type))
		}
		if x.hasNoFieldSet() {
			t.Errorf("extras with %s are taken for none", f.Name)
		}
	}
}
