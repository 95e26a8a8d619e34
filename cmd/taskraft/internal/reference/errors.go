package main

import (
	"fmt"
	"go/ast"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli"
	"github.com/taskraft/taskraft/server/web/problem"
)

const (
	exitCodesFile = "cmd/taskraft/internal/cli/exit/exit.go"
	reasonsFile   = "rpc/reason/reason.go"
)

func literalValue(spec *ast.ValueSpec) string {
	if lit, ok := spec.Values[0].(*ast.BasicLit); ok {
		return strings.Trim(lit.Value, `"`)
	}
	return ""
}

func exitCodeTable() (string, error) {
	blocks, err := constBlocks(exitCodesFile)
	if err != nil {
		return "", err
	}
	t := newTable("Exit code", "Meaning")
	for _, spec := range blocks[0].Specs {
		spec := spec.(*ast.ValueSpec)
		if spec.Doc == nil {
			return "", fmt.Errorf("%s: %s has no comment", exitCodesFile, spec.Names[0])
		}
		t.addRow(literalValue(spec), prose(spec.Doc.Text()))
	}
	return t.String(), nil
}

var (
	reasonPattern = regexp.MustCompile(`^[A-Z_]+$`)
	// reasonCommentPattern matches "Name: GRPC_CODE. Text", or "Name: 404. Text" for a reason that
	// only the HTTP API uses.
	reasonCommentPattern = regexp.MustCompile(`(?s)^\w+: ([A-Z_]+|\d+)\.\s(.+)`)
)

// renderReasons returns a section for each const block of reasons. The first sentence of the
// block's comment is the heading.
func renderReasons() (string, error) {
	blocks, err := constBlocks(reasonsFile)
	if err != nil {
		return "", err
	}
	var sections []string
	for _, block := range blocks {
		if !reasonPattern.MatchString(literalValue(block.Specs[0].(*ast.ValueSpec))) {
			continue
		}
		t := newTable("Reason", "gRPC code", "HTTP status", "Exit code", "Cause and solution")
		for _, spec := range block.Specs {
			row, err := reasonRow(spec.(*ast.ValueSpec))
			if err != nil {
				return "", fmt.Errorf("%s: %s: %w", reasonsFile, spec.(*ast.ValueSpec).Names[0], err)
			}
			t.addRow(row...)
		}
		heading, intro, _ := strings.Cut(prose(block.Doc.Text()), ". ")
		sections = append(sections, "### "+heading, intro, t.String())
	}
	return strings.Join(sections, "\n\n"), nil
}

// reasonRow returns the table row for a reason. It derives the HTTP status and the exit code by
// calling the code of the HTTP API and the CLI.
func reasonRow(spec *ast.ValueSpec) ([]string, error) {
	name := literalValue(spec)
	comment := reasonCommentPattern.FindStringSubmatch(spec.Doc.Text())
	if comment == nil {
		return nil, fmt.Errorf("its comment must match %s", reasonCommentPattern)
	}
	if _, err := strconv.Atoi(comment[1]); err == nil {
		return []string{code(name), "none", comment[1], "none", prose(comment[2])}, nil
	}
	var grpcCode codes.Code
	if err := grpcCode.UnmarshalJSON([]byte(strconv.Quote(comment[1]))); err != nil {
		return nil, err
	}
	st, err := status.New(grpcCode, "").WithDetails(&errdetails.ErrorInfo{Reason: name})
	if err != nil {
		return nil, err
	}
	exit := cli.ExitCode(&client.Error{Code: grpcCode, Reason: name})
	return []string{code(name), code(comment[1]), strconv.Itoa(problem.FromError(st.Err()).Status), strconv.Itoa(exit), prose(comment[2])}, nil
}
