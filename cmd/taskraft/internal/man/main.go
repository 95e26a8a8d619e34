// Command man writes the manual pages of taskraft and all its commands into a directory, in the
// format of man(7). SOURCE_DATE_EPOCH sets their date.
package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra/doc"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: man VERSION DIR")
		os.Exit(2)
	}
	root := cli.Commands(os.Args[1])
	root.DisableAutoGenTag = true
	header := &doc.GenManHeader{Section: "1", Source: "Taskraft " + os.Args[1], Manual: "Taskraft"}
	if err := doc.GenManTree(root, header, os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "man:", err)
		os.Exit(1)
	}
}
