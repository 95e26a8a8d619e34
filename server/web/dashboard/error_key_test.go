package dashboard

import "testing"

func TestOnlySpecificTitlesShareCauseAcrossKinds(t *testing.T) {
	for title, shared := range map[string]bool{
		"KeyError in charge (billing.py)":         true,
		"TypeError in Cart.total (cart.ts)":       true,
		"panic in main.charge (main.go)":          true,
		"connect to #: refused":                   true,
		"Error in connecting to #":                true,
		"Error in Task.handler (app.mjs)":         false,
		"TypeError in Task.handler (app.mjs)":     false,
		"TypeError in handler (app.ts)":           false,
		"TypeError in Task.<anonymous> (app.cjs)": false,
		"TypeError in app.mjs":                    false,
		"KeyError in <lambda> (app.py)":           false,
		"Error in check (assert.js)":              false,
		"KeyError":                                false,
		noMessageTitle:                            false,
	} {
		if got := newCauseID("charge", title).Key() == newCauseID("resize", title).Key(); got != shared {
			t.Errorf("%s: one row for both kinds is %t, want %t", title, got, shared)
		}
	}
}
