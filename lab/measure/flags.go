package measure

import (
	"flag"
	"slices"
	"strconv"
	"strings"
)

// localPathFlags are the flags of the benchmark programs whose values are paths on the local
// machine.
var localPathFlags = []string{"taskraft", "against", "data", "out"}

// Flags returns the flags that were set, for publication with a result. It omits the flags that
// name local paths.
func Flags(all *flag.FlagSet) string {
	var set []string
	all.Visit(func(f *flag.Flag) {
		if !slices.Contains(localPathFlags, f.Name) {
			value := f.Value.String()
			if strings.ContainsAny(value, " ;") {
				value = strconv.Quote(value)
			}
			set = append(set, "-"+f.Name+"="+value)
		}
	})
	return strings.Join(set, " ")
}
