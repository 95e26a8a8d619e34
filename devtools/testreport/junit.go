package main

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"regexp"
	"strings"
)

// junitSuite is a <testsuites> or <testsuite> element. Node nests them to any depth.
type junitSuite struct {
	Suites []junitSuite `xml:"testsuite"`
	Cases  []junitCase  `xml:"testcase"`
}

type junitCase struct {
	Class    string         `xml:"classname,attr"`
	Name     string         `xml:"name,attr"`
	Seconds  float64        `xml:"time,attr"`
	Failures []junitMessage `xml:"failure"`
	Errors   []junitMessage `xml:"error"`
	Skipped  *junitMessage  `xml:"skipped"`
}

type junitMessage struct {
	Message string `xml:"message,attr"`
	Text    string `xml:",chardata"`
}

// readJUnit reads the results of one pytest or Node process. For Node, suite is the path of the test file.
func readJUnit(suite string, data []byte) []testResult {
	data = bytes.Map(func(r rune) rune { // Node emits characters that XML forbids
		if (r < ' ' && r != '\n') || r == 0xFFFE || r == 0xFFFF {
			return ' '
		}
		return r
	}, data)
	decoder := xml.NewDecoder(bytes.NewReader(data))
	decoder.Strict = false
	var top junitSuite
	if err := decoder.Decode(&top); err != nil {
		return []testResult{{name: suite, outsideTest: true, outcome: failed, text: "did not finish: its results are incomplete"}}
	}
	return top.appendTests(nil, suite)
}

func (s junitSuite) appendTests(tests []testResult, suite string) []testResult {
	for _, c := range s.Cases {
		tests = append(tests, c.toResult(suite))
	}
	for _, inner := range s.Suites {
		tests = inner.appendTests(tests, suite)
	}
	return tests
}

// pytestError matches the lines of a pytest traceback that are not source code.
var pytestError = regexp.MustCompile(`(?m)^E .*$`)

func (c junitCase) toResult(suite string) testResult {
	t := testResult{seconds: c.Seconds}
	isNode := c.Class == "test"
	switch {
	case isNode && strings.HasSuffix(c.Name, ".test.js"): // Node reports the file itself as a test if its process failed
		return testResult{id: suite, name: suite, outsideTest: true, outcome: failed, text: "its process crashed, exited early, or has no tests"}
	case isNode:
		t.id, t.name = suite, suite+" "+c.Name
	case c.Class == "": // pytest could not import the file
		file, _ := splitPythonName(c.Name)
		t.id = file
		t.name = file
		t.outsideTest = true
	default:
		file, class := splitPythonName(c.Class)
		function, _, _ := strings.Cut(c.Name, "[")
		t.id, t.name = file+" "+class+function, file+" "+class+c.Name
	}
	t.rerunScope = t.id
	if c.Skipped != nil {
		t.outcome, t.text = skipped, cmp.Or(oneLine(c.Skipped.Message), "no reason given")
	}
	for _, m := range append(c.Failures, c.Errors...) {
		if !isNode {
			m.Text = strings.Join(pytestError.FindAllString(m.Text, -1), "\n")
		}
		if t.outsideTest {
			m.Message = m.Text
		}
		// pytest blames the teardown of a shared fixture on the last test, which may not even use it.
		if strings.HasPrefix(m.Message, "failed on teardown") {
			t.rerunScope = ""
		}
		t.outcome = failed
		t.text = cmp.Or(t.text, m.Message)
		t.output = t.output + m.Message + "\n" + m.Text + "\n"
	}
	return t
}

// splitPythonName splits "dir.test_file.Class" into "dir/test_file.py" and "Class::".
func splitPythonName(dotted string) (file, class string) {
	parts := strings.Split(dotted, ".")
	for len(parts) > 1 && strings.HasPrefix(parts[len(parts)-1], "Test") {
		class, parts = parts[len(parts)-1]+"::"+class, parts[:len(parts)-1]
	}
	return strings.Join(parts, "/") + ".py", class
}
