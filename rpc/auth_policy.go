package rpc

import (
	"fmt"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/rights"
)

// methodPolicy is the permission that a method requires of a caller with a token.
type methodPolicy struct {
	role      rights.Role
	authorize authorizer // checks that the caller has role in the request's queues
	public    bool       // requires no authentication at all

	audited bool // changes or copies the cluster itself, so calls are logged
}

// methodPolicies has an entry for every method of every service, keyed by full method name.
var methodPolicies = map[string]methodPolicy{
	"/taskraft.v1.TaskService/SubmitTask":  {role: rights.Submit, authorize: authorizeSubmit},
	"/taskraft.v1.TaskService/SubmitTasks": {role: rights.Submit, authorize: authorizeSubmit},
	"/taskraft.v1.TaskService/GetTask":     {role: rights.Watch, authorize: authorizeTaskOrKey},
	"/taskraft.v1.TaskService/ListTasks":   {role: rights.Watch, authorize: authorizeListTasks},
	"/taskraft.v1.TaskService/CancelTask":  {role: rights.Operate, authorize: authorizeTaskOrCreator},
	"/taskraft.v1.TaskService/CancelTasks": {role: rights.Operate, authorize: authorizeFilter},
	"/taskraft.v1.TaskService/GetSweep":    {role: rights.Operate, authorize: authorizeSweep},
	"/taskraft.v1.TaskService/KillTask":    {role: rights.Operate, authorize: authorizeTask},
	"/taskraft.v1.TaskService/RetryTask":   {role: rights.Operate, authorize: authorizeChange},
	"/taskraft.v1.TaskService/DeleteTask":  {role: rights.Operate, authorize: authorizeDelete},
	"/taskraft.v1.TaskService/RetryTasks":  {role: rights.Operate, authorize: authorizeChangeByFilter},
	"/taskraft.v1.TaskService/UpdateTask":  {role: rights.Operate, authorize: authorizeChange},
	"/taskraft.v1.TaskService/UpdateTasks": {role: rights.Operate, authorize: authorizeChangeByFilter},

	"/taskraft.v1.TaskService/ChangeTasks": {role: rights.Operate, authorize: authorizeChangeOfMany},

	"/taskraft.v1.TaskService/PreviewTasks": {role: rights.Watch, authorize: authorizePreview},

	// The state machine decides which tasks ForgetRequests affects.
	"/taskraft.v1.TaskService/ForgetRequests": {role: rights.Submit, authorize: authorizeList},

	"/taskraft.v1.TaskService/WaitTask":     {role: rights.Watch, authorize: authorizeTaskOrCreator},
	"/taskraft.v1.TaskService/WatchTasks":   {role: rights.Watch, authorize: authorizeTasksOrCreator},
	"/taskraft.v1.TaskService/FollowTask":   {role: rights.Read, authorize: authorizeTaskOrCreator},
	"/taskraft.v1.TaskService/ReadOutput":   {role: rights.Read, authorize: authorizeTaskOrCreator},
	"/taskraft.v1.TaskService/SearchOutput": {role: rights.Read, authorize: authorizeSearchOutput},
	"/taskraft.v1.TaskService/SignalTask":   {role: rights.Operate, authorize: authorizeSignal},
	// For AskTask, the state machine also checks that the caller has the read role.
	"/taskraft.v1.TaskService/AskTask":      {role: rights.Operate, authorize: authorizeSignal},
	"/taskraft.v1.TaskService/GetValue":     {role: rights.Read, authorize: authorizeTaskOrKey},
	"/taskraft.v1.TaskService/ListInputs":   {role: rights.Read, authorize: authorizeTaskOrWorker},
	"/taskraft.v1.TaskService/GetBroadcast": {role: rights.Watch, authorize: authorizeTaskOrCreator},

	"/taskraft.v1.BlobService/UploadBlob":    {role: rights.Submit, authorize: authorizeUpload},
	"/taskraft.v1.BlobService/PrepareUpload": {role: rights.Submit, authorize: authorizeUpload},
	// The handler of DownloadBlob checks the role itself, because the required role depends on
	// which blob is requested.
	"/taskraft.v1.BlobService/DownloadBlob": {role: rights.Read, authorize: requireValidToken},
	// The state machine decides which tasks ReleaseAttachments affects.
	"/taskraft.v1.BlobService/ReleaseAttachments": {role: rights.Operate, authorize: authorizeListOrCreator},

	"/taskraft.v1.BatchService/SubmitBatch": {role: rights.Submit, authorize: authorizeSubmit},
	"/taskraft.v1.BatchService/GetBatch":    {role: rights.Watch, authorize: authorizeBatch},
	"/taskraft.v1.BatchService/ListBatches": {role: rights.Watch, authorize: requireAllQueues},
	"/taskraft.v1.BatchService/WaitBatch":   {role: rights.Watch, authorize: authorizeBatch},
	"/taskraft.v1.BatchService/CancelBatch": {role: rights.Operate, authorize: authorizeBatch},

	"/taskraft.v1.QueueService/ListQueues":  {role: rights.Watch, authorize: authorizeList},
	"/taskraft.v1.QueueService/GetQueue":    {role: rights.Watch, authorize: authorizeNamedQueue},
	"/taskraft.v1.QueueService/ListKinds":   {role: rights.Watch, authorize: authorizeList},
	"/taskraft.v1.QueueService/PauseQueue":  {role: rights.Operate, authorize: authorizeNamedQueue},
	"/taskraft.v1.QueueService/ResumeQueue": {role: rights.Operate, authorize: authorizeNamedQueue},
	"/taskraft.v1.QueueService/UpdateQueue": {role: rights.Operate, authorize: authorizeNamedQueue},
	"/taskraft.v1.QueueService/PurgeQueue":  {role: rights.Operate, authorize: authorizeNamedQueue},
	"/taskraft.v1.QueueService/DeleteQueue": {role: rights.Operate, authorize: authorizeNamedQueue},

	"/taskraft.v1.ScheduleService/CreateSchedule":   {role: rights.Submit, authorize: authorizeSubmit},
	"/taskraft.v1.ScheduleService/GetSchedule":      {role: rights.Watch, authorize: authorizeScheduleOrCreator},
	"/taskraft.v1.ScheduleService/ListSchedules":    {role: rights.Watch, authorize: authorizeListOrCreator},
	"/taskraft.v1.ScheduleService/PauseSchedule":    {role: rights.Operate, authorize: authorizeSchedule},
	"/taskraft.v1.ScheduleService/ResumeSchedule":   {role: rights.Operate, authorize: authorizeSchedule},
	"/taskraft.v1.ScheduleService/TriggerSchedule":  {role: rights.Operate, authorize: authorizeSchedule},
	"/taskraft.v1.ScheduleService/BackfillSchedule": {role: rights.Operate, authorize: authorizeSchedule},
	"/taskraft.v1.ScheduleService/DeleteSchedule":   {role: rights.Operate, authorize: authorizeScheduleOrCreator},

	"/taskraft.v1.ScheduleService/CheckDeclarations": {role: rights.Work, authorize: authorizeList},

	"/taskraft.v1.DeadService/ListDead":       {role: rights.Read, authorize: authorizeList},
	"/taskraft.v1.DeadService/ListDeadGroups": {role: rights.Read, authorize: authorizeList},
	"/taskraft.v1.DeadService/RetryDead":      {role: rights.Operate, authorize: authorizeDeadFilter},

	"/taskraft.v1.EventService/ListEvents":  {role: rights.Watch, authorize: authorizeList},
	"/taskraft.v1.EventService/WatchEvents": {role: rights.Watch, authorize: authorizeList},

	"/taskraft.v1.WorkerService/Work":           {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/RequestTask":    {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/CompleteTask":   {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/FailTask":       {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/Heartbeat":      {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/ReportTasks":    {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/RecordSteps":    {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/WriteOutput":    {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/ReportHandlers": {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/StartWaits":     {role: rights.Work, authorize: authorizeWorker},
	"/taskraft.v1.WorkerService/ListWorkers":    {role: rights.Watch, authorize: requireAllQueues},
	"/taskraft.v1.WorkerService/GetWorker":      {role: rights.Watch, authorize: requireAllQueues},
	"/taskraft.v1.WorkerService/DrainWorker":    {role: rights.Operate, authorize: requireAllQueues},
	"/taskraft.v1.WorkerService/AddWorker":      {role: rights.Operate, authorize: authorizePushWorker},
	"/taskraft.v1.WorkerService/RemoveWorker":   {role: rights.Operate, authorize: authorizePushWorker},

	"/taskraft.v1.ClusterService/GetStatus":          {authorize: allowAnyToken},
	"/taskraft.v1.ClusterService/ListMembers":        {authorize: allowAnyToken},
	"/taskraft.v1.ClusterService/WatchLeader":        {authorize: allowAnyToken},
	"/taskraft.v1.ClusterService/Tunnel":             {public: true}, // see the handler
	"/taskraft.v1.ClusterService/GetStateHash":       {role: rights.Watch, authorize: requireAllQueues},
	"/taskraft.v1.ClusterService/GetStateDigest":     {role: rights.Operate, authorize: requireAllQueues},
	"/taskraft.v1.ClusterService/TransferLeadership": {role: rights.Operate, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/Compact":            {role: rights.Operate, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/AddMember":          {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/RemoveMember":       {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/Finalize":           {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/SaveSnapshot":       {role: rights.Backup, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/RestoreSnapshot":    {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/ResumeCluster":      {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/SetRetention":       {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/SetArchive":         {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.ClusterService/SetLock":            {authorize: requireClusterKey, audited: true},

	"/taskraft.v1.TokenService/CreateToken": {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/UpdateToken": {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/RenewToken":  {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/RemoveToken": {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/ListTokens":  {role: rights.Admin, authorize: requireAllQueues},
	"/taskraft.v1.TokenService/WhoAmI":      {authorize: requireValidToken},

	"/taskraft.v1.TokenService/SetIssuer":     {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/SetIssuerRule": {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/RemoveIssuer":  {role: rights.Admin, authorize: requireAllQueues, audited: true},
	"/taskraft.v1.TokenService/ListIssuers":   {role: rights.Admin, authorize: requireAllQueues},

	"/grpc.health.v1.Health/Check": {public: true},
	"/grpc.health.v1.Health/List":  {authorize: allowAnyToken},
	"/grpc.health.v1.Health/Watch": {authorize: allowAnyToken},

	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {authorize: allowAnyToken},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {authorize: allowAnyToken},
}

// check returns an error unless the caller is permitted to send the message in a.
func (p methodPolicy) check(a *accessRequest) error {
	a.role = p.role
	if p.role != "" { // some authorizers leave the role check to the handler
		if err := requireValidToken(a); err != nil {
			return err
		}
	}
	return p.authorize(a)
}

// mustHavePolicies panics if a registered method has no entry in methodPolicies, which means that
// its permissions were never decided.
func mustHavePolicies(all map[string]grpc.ServiceInfo) {
	for service, info := range all {
		for _, m := range info.Methods {
			if n := methodPolicies["/"+service+"/"+m.Name]; n.authorize == nil && !n.public {
				panic(fmt.Sprintf("rpc: methodPolicies has no entry for %s/%s", service, m.Name))
			}
		}
	}
}
