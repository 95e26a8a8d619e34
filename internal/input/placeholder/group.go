package placeholder

import "regexp"

var (
	nameCharAtEndPattern   = regexp.MustCompile(`[\pL\pN_./-]["']*$`)
	nameCharAtStartPattern = regexp.MustCompile(`^["']*[\pL\pN_./-]`)
)

// CheckGroups checks the template for use with inputs that are groups of values. It warns about a
// placeholder that joins the values into one argument, and rejects one that makes them part of one
// name, as in pict{}.jpg. Call it after Bind.
func (t *Template) CheckGroups() (warnings []string, err error) {
	for at, w := range t.argv {
		script := at > 0 && at == t.scriptIndex
		for i := 1; i < len(w)-1; i++ {
			switch p := &w[i]; {
			case !p.isPlaceholder || p.index != 0 || p.modifier == "#":
			case script && p.quoting == wholeWord, !script && w.isSinglePlaceholder():
			case nameCharAtEndPattern.MatchString(w[i-1].text) || nameCharAtStartPattern.MatchString(w[i+1].text):
				return nil, inGroupName.errorFor(p)
			default:
				warnings = []string{p.text + " joins the inputs of -n into one argument: write it as a word by itself, without quotes, for one argument each"}
			}
		}
	}
	return warnings, nil
}
