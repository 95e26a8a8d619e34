package rpc

import (
	"fmt"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/rights"
)

// need is what a method needs of who calls it with a token.
type need struct {
	role rights.Role
	in   scope // of the queues in which the caller has the role
	open bool  // nothing is needed, not even a token

	audited bool // it changes or copies the cluster itself
}

// needs has a row for every method of every service.
var needs = map[string]need{
	"/taskraft.v1.TaskService/SubmitTask":  {role: rights.Submit, in: submitted},
	"/taskraft.v1.TaskService/SubmitTasks": {role: rights.Submit, in: submitted},
	"/taskraft.v1.TaskService/GetTask":     {role: rights.Watch, in: ofTaskOrKey},
	"/taskraft.v1.TaskService/ListTasks":   {role: rights.Watch, in: listedTasks},
	"/taskraft.v1.TaskService/CancelTask":  {role: rights.Operate, in: ofTaskOrMaker},
	"/taskraft.v1.TaskService/CancelTasks": {role: rights.Operate, in: ofFilter},
	"/taskraft.v1.TaskService/GetSweep":    {role: rights.Operate, in: ofSweep},
	"/taskraft.v1.TaskService/KillTask":    {role: rights.Operate, in: ofTask},
	"/taskraft.v1.TaskService/RetryTask":   {role: rights.Operate, in: changed},
	"/taskraft.v1.TaskService/DeleteTask":  {role: rights.Operate, in: ofDeletedTask},
	"/taskraft.v1.TaskService/RetryTasks":  {role: rights.Operate, in: changedByFilter},
	"/taskraft.v1.TaskService/UpdateTask":  {role: rights.Operate, in: changed},
	"/taskraft.v1.TaskService/UpdateTasks": {role: rights.Operate, in: changedByFilter},

	"/taskraft.v1.TaskService/ForgetRequests": {role: rights.Submit, in: listed}, // of which tasks, the table decides

	"/taskraft.v1.TaskService/WaitTask":     {role: rights.Watch, in: ofTaskOrMaker},
	"/taskraft.v1.TaskService/WatchTasks":   {role: rights.Watch, in: ofTasksOrMaker},
	"/taskraft.v1.TaskService/FollowTask":   {role: rights.Read, in: ofTaskOrMaker},
	"/taskraft.v1.TaskService/ReadOutput":   {role: rights.Read, in: ofTaskOrMaker},
	"/taskraft.v1.TaskService/SearchOutput": {role: rights.Read, in: searchedOutput},
	"/taskraft.v1.TaskService/SignalTask":   {role: rights.Operate, in: signalled},
	"/taskraft.v1.TaskService/AskTask":      {role: rights.Operate, in: signalled}, // the table also checks the role read
	"/taskraft.v1.TaskService/GetValue":     {role: rights.Read, in: ofTaskOrKey},
	"/taskraft.v1.TaskService/ListInputs":   {role: rights.Read, in: ofTaskOrWorker},
	"/taskraft.v1.TaskService/GetBroadcast": {role: rights.Watch, in: ofTaskOrMaker},

	"/taskraft.v1.BlobService/UploadBlob":         {role: rights.Submit, in: uploaded},
	"/taskraft.v1.BlobService/PrepareUpload":      {role: rights.Submit, in: uploaded},
	"/taskraft.v1.BlobService/DownloadBlob":       {role: rights.Read, in: validToken},      // the handler checks it, by the value
	"/taskraft.v1.BlobService/ReleaseAttachments": {role: rights.Operate, in: listedOrMade}, // of which tasks, the table decides

	"/taskraft.v1.BatchService/SubmitBatch": {role: rights.Submit, in: submitted},
	"/taskraft.v1.BatchService/GetBatch":    {role: rights.Watch, in: everywhereOrMaker},
	"/taskraft.v1.BatchService/ListBatches": {role: rights.Watch, in: everywhere},
	"/taskraft.v1.BatchService/WaitBatch":   {role: rights.Watch, in: everywhereOrMaker},
	"/taskraft.v1.BatchService/CancelBatch": {role: rights.Operate, in: everywhereOrMaker},

	"/taskraft.v1.QueueService/ListQueues":  {role: rights.Watch, in: listed},
	"/taskraft.v1.QueueService/GetQueue":    {role: rights.Watch, in: named},
	"/taskraft.v1.QueueService/PauseQueue":  {role: rights.Operate, in: named},
	"/taskraft.v1.QueueService/ResumeQueue": {role: rights.Operate, in: named},
	"/taskraft.v1.QueueService/UpdateQueue": {role: rights.Operate, in: named},
	"/taskraft.v1.QueueService/PurgeQueue":  {role: rights.Operate, in: named},
	"/taskraft.v1.QueueService/DeleteQueue": {role: rights.Operate, in: named},

	"/taskraft.v1.ScheduleService/CreateSchedule":   {role: rights.Submit, in: submitted},
	"/taskraft.v1.ScheduleService/GetSchedule":      {role: rights.Watch, in: ofScheduleOrMaker},
	"/taskraft.v1.ScheduleService/ListSchedules":    {role: rights.Watch, in: listedOrMade},
	"/taskraft.v1.ScheduleService/PauseSchedule":    {role: rights.Operate, in: ofSchedule},
	"/taskraft.v1.ScheduleService/ResumeSchedule":   {role: rights.Operate, in: ofSchedule},
	"/taskraft.v1.ScheduleService/TriggerSchedule":  {role: rights.Operate, in: ofSchedule},
	"/taskraft.v1.ScheduleService/BackfillSchedule": {role: rights.Operate, in: ofSchedule},
	"/taskraft.v1.ScheduleService/DeleteSchedule":   {role: rights.Operate, in: ofScheduleOrMaker},

	"/taskraft.v1.DeadService/ListDead":       {role: rights.Read, in: listed},
	"/taskraft.v1.DeadService/ListDeadGroups": {role: rights.Read, in: listed},
	"/taskraft.v1.DeadService/RetryDead":      {role: rights.Operate, in: ofDeadFilter},

	"/taskraft.v1.EventService/ListEvents":  {role: rights.Watch, in: listed},
	"/taskraft.v1.EventService/WatchEvents": {role: rights.Watch, in: listed},

	"/taskraft.v1.WorkerService/Work":           {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/RequestTask":    {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/CompleteTask":   {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/FailTask":       {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/Heartbeat":      {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/ReportTasks":    {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/RecordSteps":    {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/WriteOutput":    {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/ReportHandlers": {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/StartWaits":     {role: rights.Work, in: worked},
	"/taskraft.v1.WorkerService/ListWorkers":    {role: rights.Watch, in: everywhere},
	"/taskraft.v1.WorkerService/GetWorker":      {role: rights.Watch, in: everywhere},
	"/taskraft.v1.WorkerService/DrainWorker":    {role: rights.Operate, in: everywhere},
	"/taskraft.v1.WorkerService/AddWorker":      {role: rights.Operate, in: everywhereOrItself},
	"/taskraft.v1.WorkerService/RemoveWorker":   {role: rights.Operate, in: everywhereOrItself},

	"/taskraft.v1.ClusterService/GetStatus":          {in: anyToken},
	"/taskraft.v1.ClusterService/ListMembers":        {in: anyToken},
	"/taskraft.v1.ClusterService/WatchLeader":        {in: anyToken},
	"/taskraft.v1.ClusterService/Tunnel":             {open: true}, // see the handler
	"/taskraft.v1.ClusterService/GetStateHash":       {role: rights.Watch, in: everywhere},
	"/taskraft.v1.ClusterService/GetStateDigest":     {role: rights.Operate, in: everywhere},
	"/taskraft.v1.ClusterService/TransferLeadership": {role: rights.Operate, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/Compact":            {role: rights.Operate, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/AddMember":          {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/RemoveMember":       {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/Finalize":           {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/SaveSnapshot":       {role: rights.Backup, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/RestoreSnapshot":    {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/SetRetention":       {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/SetArchive":         {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.ClusterService/SetLock":            {in: keyOnly, audited: true},

	"/taskraft.v1.TokenService/CreateToken": {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/UpdateToken": {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/RenewToken":  {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/RemoveToken": {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/ListTokens":  {role: rights.Admin, in: everywhere},
	"/taskraft.v1.TokenService/WhoAmI":      {in: validToken},

	"/taskraft.v1.TokenService/SetIssuer":     {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/SetIssuerRule": {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/RemoveIssuer":  {role: rights.Admin, in: everywhere, audited: true},
	"/taskraft.v1.TokenService/ListIssuers":   {role: rights.Admin, in: everywhere},

	"/grpc.health.v1.Health/Check": {open: true},
	"/grpc.health.v1.Health/List":  {in: anyToken},
	"/grpc.health.v1.Health/Watch": {in: anyToken},

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {in: anyToken},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {in: anyToken},
}

// check returns an error unless who asks may have a message's answer.
func (n need) check(a *asking) error {
	if a.role = n.role; n.role != "" { // some scopes leave the role to the handler
		if err := validToken(a); err != nil {
			return err
		}
	}
	return n.in(a)
}

// complete panics if a method has no row: nobody would have decided who may call it.
func complete(all map[string]grpc.ServiceInfo) {
	for service, info := range all {
		for _, m := range info.Methods {
			if n := needs["/"+service+"/"+m.Name]; n.in == nil && !n.open {
				panic(fmt.Sprintf("rpc: needs has no row for %s/%s", service, m.Name))
			}
		}
	}
}
