package dashboard

import (
	"strings"
	"testing"
)

func TestKindMenuLeadsToEveryKind(t *testing.T) {
	kinds := strings.Fields("a b c d e f g h i j")
	for selected, want := range map[string]menuItem{
		"b": {To: chartsURL("1h", "i"), Text: "and 2 more"},
		"j": {To: chartsURL("1h", "a"), Text: "and 8 more"},
	} {
		menu := kindMenu(kinds, selected, "1h")
		if !menu[1].Here || menu[1].Text != selected || menu[len(menu)-1] != want {
			t.Errorf("with %s selected, the menu is %v", selected, menu)
		}
	}
	if menu := kindMenu(kinds[:8], "a", "1h"); len(menu) != 8 {
		t.Errorf("eight kinds have the menu %v", menu)
	}
}
