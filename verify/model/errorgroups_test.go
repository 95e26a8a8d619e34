package model

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"
)

// TestTitlesAgree checks the model's error titles against the product's test data.
func TestTitlesAgree(t *testing.T) {
	t.Parallel()
	var titles map[string][]string
	data, err := os.ReadFile("../../fsm/traceback/testdata/titles.json")
	if err == nil {
		err = json.Unmarshal(data, &titles)
	}
	if err != nil {
		t.Fatal(err)
	}
	for want, texts := range titles {
		for _, text := range texts {
			got := errorTitle(text)
			if status := errorStatus(text); status != 0 {
				got += fmt.Sprint(", status ", status)
			}
			if got != want {
				t.Errorf("%q:\n got %q\nwant %q", text, got, want)
			}
		}
	}
}
