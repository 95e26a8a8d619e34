package measure

import (
	"flag"
	"slices"
	"strconv"
	"strings"
)

// localPathFlags are the flags of the measuring programs that name files of one machine.
var localPathFlags = []string{"taskraft", "against", "data", "out"}

// Flags returns the flags that were set, as a published figure names them: without those
// that name places on this machine.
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
