package dashboard

import "testing"

// A page with a syntax error would otherwise panic only when a user opens it.
func TestEveryPageParses(t *testing.T) {
	if len(templates) == 0 {
		t.Fatal("there are no pages")
	}
	for name, parsed := range templates {
		t.Run(name, func(t *testing.T) {
			if parsed().Lookup(name+".html") == nil {
				t.Error("the template lacks the page's file")
			}
		})
	}
}
