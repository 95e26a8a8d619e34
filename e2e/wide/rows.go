package main

import "slices"

// row compares an operation with a floor.
type row struct {
	name      string
	operation operation
	floor     floor
	size      size
}

// floor is the plainest code that does the work of a row, or a simpler form of the same call.
type floor struct {
	name      string
	operation operation
}

// size has the two numbers of orders with which a row runs.
type size struct {
	small, large int
	isBacklog    bool // the row only reads a master that fillBacklog has filled
	isConstant   bool // the work is the same at both sizes, as for one page or one lookup
}

var (
	once        = size{small: 1, large: 1}
	calls       = size{small: 40, large: 400} // a round trip for each order
	bulk        = size{small: 500, large: 5000}
	megabytes   = size{small: 2500, large: 25_000} // all orders in one payload, or a line of output for each
	declared    = size{small: 100, large: 1000}
	backlogScan = size{small: 10_000, large: 100_000, isBacklog: true}
	backlogRead = size{small: 10_000, large: 100_000, isBacklog: true, isConstant: true} // every page is full
)

func allRows() []row {
	return slices.Concat(goRows(), httpRows(), cliRows(), scriptRows("python", python), scriptRows("typescript", typeScript), backlogRows())
}

var (
	goSubmitOneFloor  = floor{"go/submit-one", goSubmitOne}
	goSubmitManyFloor = floor{"go/submit-many", goSubmitMany}
	goListFloor       = floor{"go/list", goList}
)

func goRows() []row {
	return []row{
		{"go/submit-one", goSubmitOne, floor{"bare gRPC", grpcSubmitOne}, calls},
		{"go/submit-many", goSubmitMany, floor{"bare gRPC", grpcSubmitMany}, bulk},
		{"go/submit-typed", goSubmitTyped, goSubmitManyFloor, bulk},
		{"go/submit-encrypted", goSubmitEncrypted, goSubmitManyFloor, bulk},
		{"go/submit-large", goSubmitLarge, floor{"SHA-256 and fsync", hashAndSync}, megabytes},
		{"go/submit-batch", goSubmitBatch, goSubmitManyFloor, bulk},
		{"go/get", goGet, floor{"bare gRPC", grpcGet}, calls},
		{"go/list", goList, goSubmitManyFloor, bulk},
		{"go/cancel-filter", goCancelByFilter, goSubmitManyFloor, bulk},
		{"go/retry-filter", goRetryByFilter, goSubmitManyFloor, bulk},
		{"go/work", goWork, goSubmitManyFloor, bulk},
		{"go/run-one", goRunOne, goSubmitOneFloor, calls},
		{"go/run-many", goRunMany, floor{"go/work", goWork}, bulk},
		{"go/report", goReport, floor{"write to a file", goReportToFile}, megabytes},
		{"go/steps", goSteps, goSubmitOneFloor, calls},
		{"go/children", goChildren, floor{"go/run-many", goRunMany}, bulk},
		{"go/signals", goSignals, goSubmitOneFloor, calls},
		{"go/declare", goDeclare, goSubmitManyFloor, declared},
	}
}

func httpRows() []row {
	return []row{
		{"http/submit-one", httpSubmitOne, goSubmitOneFloor, calls},
		{"http/submit-many", httpSubmitMany, goSubmitManyFloor, bulk},
		{"http/submit-large", httpSubmitLarge, floor{"go/submit-large", goSubmitLarge}, megabytes},
		{"http/get", httpGet, floor{"go/get", goGet}, calls},
		{"http/list", httpList, goListFloor, bulk},
	}
}

func cliRows() []row {
	submitFloor, listFloor := afterCLIStart(goSubmitManyFloor), afterCLIStart(goListFloor)
	fileFloor := floor{"cli/submit-jsonl", cliSubmitFile("tasks.jsonl", tasksAsJSONLines)}
	cancelFloor := floor{"cli/cancel-filter", cliCancel(byFilter)}
	jsonlFloor := floor{"cli/list-jsonl", cliList("jsonl", `"READY"`)}
	return []row{
		{"cli/cold-start", cliColdStart, floor{"a Go program's start", goColdStart}, once},
		{fileFloor.name, fileFloor.operation, submitFloor, bulk},
		{"cli/submit-yaml", cliSubmitFile("tasks.yaml", tasksAsYAML), submitFloor, bulk},
		{"cli/submit-csv", cliSubmitFile("tasks.csv", tasksAsCSV), submitFloor, bulk},
		{"cli/list-name", cliList("name", "\n"), listFloor, bulk},
		{"cli/list-table", cliList("table", "READY"), listFloor, bulk},
		{"cli/list-wide", cliList("wide", "READY"), listFloor, bulk},
		{"cli/list-json", cliList("json", `"READY"`), listFloor, bulk},
		{jsonlFloor.name, jsonlFloor.operation, listFloor, bulk},
		{"cli/list-yaml", cliList("yaml", "READY"), listFloor, bulk},
		{"cli/get-ids", cliReadFinished("get"), jsonlFloor, bulk},
		{"cli/wait-ids", cliReadFinished("wait"), jsonlFloor, bulk},
		{cancelFloor.name, cancelFloor.operation, afterCLIStart(floor{"go/cancel-filter", goCancelByFilter}), bulk},
		{"cli/cancel-ids", cliCancel(byIDs), cancelFloor, bulk},
		{"cli/retry-filter", cliRetry(byFilter), afterCLIStart(floor{"go/retry-filter", goRetryByFilter}), bulk},
		{"cli/retry-ids", cliRetry(byIDs), floor{"cli/retry-filter", cliRetry(byFilter)}, bulk},
		{"cli/delete-filter", cliDelete(byFilter), cancelFloor, bulk},
		{"cli/delete-ids", cliDelete(byIDs), cancelFloor, bulk},
		{"cli/apply-new", cliApplySchedules(false), fileFloor, declared},
		{"cli/apply-unchanged", cliApplySchedules(true), fileFloor, declared},
	}
}

// scriptRows returns the rows of the Python or the TypeScript SDK, whose programs have operations
// of the same names.
func scriptRows(prefix string, l language) []row {
	rows := []row{{prefix + "/cold-start", l.coldStart(l.coldSubmit), floor{"bare HTTP", l.coldStart(l.coldRequest)}, once}}
	for _, r := range []struct {
		name, floor string
		size        size
	}{
		{"submit-one", "bare-submit-one", calls},
		{"submit-many", "bare-submit-many", bulk},
		{"submit-typed", "submit-many", bulk},
		{"submit-encrypted", "submit-many", bulk},
		{"submit-large", "bare-submit-large", megabytes},
		{"submit-batch", "submit-many", bulk},
		{"get", "bare-get", calls},
		{"list", "bare-list", bulk},
		{"work", "submit-many", bulk},
		{"run-one", "submit-one", calls},
		{"run-many", "work", bulk},
		{"report", "report-to-file", megabytes},
		{"report-thread", "report", megabytes},
		{"report-process", "report", megabytes},
		{"steps", "submit-one", calls},
		{"children", "run-many", bulk},
		{"signals", "submit-one", calls},
		{"declare", "submit-many", declared},
	} {
		rows = append(rows, row{prefix + "/" + r.name, l.operation(r.name), floor{r.floor, l.operation(r.floor)}, r.size})
	}
	return rows
}

func backlogRows() []row {
	idFloor := floor{"search by id", searchID}
	pageFloor := floor{"100 tasks as JSON", reading("/v1/tasks?filter=queue%3D"+backlogQueue, "READY")}
	return []row{
		{"search/text", searchText, floor{"a loop in memory", scanPayloads}, backlogScan},
		{"search/label", searchLabel, idFloor, backlogRead},
		{"search/unique-key", searchUnique, idFloor, backlogRead},
		{"count/queue", counting("queue="+backlogQueue, func(order) bool { return true }), idFloor, backlogRead},
		{"count/label", counting("label.paid=true", func(o order) bool { return o.Paid }), pageFloor, backlogScan},
		{"page/overview", reading("/ui/", backlogQueue), pageFloor, backlogRead},
		{"page/tasks", reading("/ui/tasks", "declined"), pageFloor, backlogRead},
		{"page/old-task", reading("/ui/tasks/7", "key-6"), pageFloor, backlogRead},
		{"page/workflows", reading("/ui/workflows", "declined"), pageFloor, backlogRead},
		{"page/queues", reading("/ui/queues", backlogQueue), pageFloor, backlogRead},
		{"page/queue", reading("/ui/queues/"+backlogQueue, "ship"), pageFloor, backlogRead},
		{"page/errors", reading("/ui/dead", "was declined"), pageFloor, backlogRead},
		{"page/schedules", reading("/ui/schedules", "order-0"), pageFloor, backlogRead},
	}
}
