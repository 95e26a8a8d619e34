package chart

import (
	"fmt"
	"math"
	"os"
	"regexp"
	"strconv"
	"testing"
)

// visionMatrices transform linear RGB to simulate normal vision, and vision with one kind of cone
// missing (Machado, Oliveira and Fernandes 2009, severity 1).
var visionMatrices = map[string][3][3]float64{
	"all":    {{1, 0, 0}, {0, 1, 0}, {0, 0, 1}},
	"protan": {{0.152286, 1.052583, -0.204868}, {0.114503, 0.786281, 0.099216}, {-0.003882, -0.048116, 1.051998}},
	"deutan": {{0.367322, 0.860646, -0.227968}, {0.280085, 0.672501, 0.047413}, {-0.011820, 0.042940, 0.968881}},
	"tritan": {{1.255528, -0.076749, -0.178779}, {-0.078411, 0.930809, 0.147602}, {0.004733, 0.691367, 0.303900}},
}

// With every kind of vision, the colours of queues are distinct. They also contrast with the
// background of a card.
func TestColorsAreDistinguishable(t *testing.T) {
	css, err := os.ReadFile("../static/charts.css")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`--q(\d): #([0-9a-f]{6})`).FindAllStringSubmatch(string(css), -1)
	if len(found) != 2*colorCount {
		t.Fatalf("%d colours, want %d for each theme", len(found), colorCount)
	}
	for theme, card := range map[int]string{0: "ffffff", 1: "161f27"} { // --card of app.css
		var all [][3]float64
		for _, x := range found[theme*colorCount:][:colorCount] {
			c := toLinearRGB(t, x[2])
			all = append(all, c)
			if got := contrast(c, toLinearRGB(t, card)); got < 3 {
				t.Errorf("#%s has a contrast of %.1f on #%s, want 3", x[2], got, card)
			}
		}
		for eye, m := range visionMatrices {
			for i := range all {
				for j := range i {
					// 0.02 is a just noticeable difference.
					if got := oklabDistance(simulateVision(m, all[i]), simulateVision(m, all[j])); got < 0.07 {
						t.Errorf("%s on #%s: %s is %.3f away", eye, card, fmt.Sprint(found[theme*colorCount+i][2], " ", found[theme*colorCount+j][2]), got)
					}
				}
			}
		}
	}
}

func toLinearRGB(t *testing.T, hex string) (out [3]float64) {
	t.Helper()
	n, err := strconv.ParseUint(hex, 16, 32)
	if err != nil {
		t.Fatal(err)
	}
	for i := range out {
		c := float64(n>>(16-8*i)&255) / 255
		out[i] = c / 12.92
		if c > 0.04045 {
			out[i] = math.Pow((c+0.055)/1.055, 2.4)
		}
	}
	return out
}

func contrast(a, b [3]float64) float64 {
	light := func(c [3]float64) float64 { return 0.2126*c[0] + 0.7152*c[1] + 0.0722*c[2] + 0.05 }
	return max(light(a), light(b)) / min(light(a), light(b))
}

func simulateVision(m [3][3]float64, c [3]float64) (out [3]float64) {
	for i, row := range m {
		out[i] = min(max(row[0]*c[0]+row[1]*c[1]+row[2]*c[2], 0), 1)
	}
	return out
}

// oklabDistance returns the distance between two colours in the Oklab colour space.
func oklabDistance(a, b [3]float64) float64 {
	x, y := oklab(a), oklab(b)
	return math.Sqrt((x[0]-y[0])*(x[0]-y[0]) + (x[1]-y[1])*(x[1]-y[1]) + (x[2]-y[2])*(x[2]-y[2]))
}

func oklab(c [3]float64) [3]float64 {
	l := math.Cbrt(0.4122214708*c[0] + 0.5363325363*c[1] + 0.0514459929*c[2])
	m := math.Cbrt(0.2119034982*c[0] + 0.6806995451*c[1] + 0.1073969566*c[2])
	s := math.Cbrt(0.0883024619*c[0] + 0.2817188376*c[1] + 0.6299787005*c[2])
	return [3]float64{
		0.2104542553*l + 0.7936177850*m - 0.0040720468*s,
		1.9779984951*l - 2.4285922050*m + 0.4505937099*s,
		0.0259040371*l + 0.7827717662*m - 0.8086757660*s,
	}
}
