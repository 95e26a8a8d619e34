package tidy

import (
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	anchorLink = regexp.MustCompile(`\]\(([^)#: ]*)#([^) ]+)\)`)
	notInSlug  = regexp.MustCompile(`[^\p{L}\p{N}_ -]+`)
)

// TestAnchorsExist checks that each link to a heading names a heading of the target page.
func TestAnchorsExist(t *testing.T) {
	pages := make(map[string]map[string]bool) // the set of heading anchors of each page
	anchors := func(page string) map[string]bool {
		if pages[page] == nil {
			pages[page] = make(map[string]bool)
			err := forEachLine(filepath.Join(repoRoot, page), func(_ int, line string) {
				if marks, heading, ok := strings.Cut(line, " "); ok && marks != "" && strings.Trim(marks, "#") == "" {
					slug := notInSlug.ReplaceAllString(strings.ToLower(heading), "")
					pages[page][strings.ReplaceAll(slug, " ", "-")] = true
				}
			})
			if err != nil {
				t.Error(err)
			}
		}
		return pages[page]
	}
	forEachTextLine(t, func(name string, n int, line string) {
		if !strings.HasSuffix(name, ".md") {
			return
		}
		for _, link := range anchorLink.FindAllStringSubmatch(line, -1) {
			page := name
			if link[1] != "" {
				page = path.Join(path.Dir(name), link[1])
			}
			if strings.HasSuffix(page, ".md") && !anchors(page)[link[2]] {
				t.Errorf("%s:%d: %s has no heading #%s", name, n, page, link[2])
			}
		}
	})
}
