package taskraftv1

import "google.golang.org/protobuf/reflect/protoreflect"

// The descriptors of the .proto files, under the names that earlier releases export. The generated
// names, which derive from the files' import paths, refer to the same descriptors.
var (
	File_batch_proto    = buildDescriptor(file_taskraft_v1_batch_proto_init, &File_taskraft_v1_batch_proto)
	File_cluster_proto  = buildDescriptor(file_taskraft_v1_cluster_proto_init, &File_taskraft_v1_cluster_proto)
	File_dead_proto     = buildDescriptor(file_taskraft_v1_dead_proto_init, &File_taskraft_v1_dead_proto)
	File_event_proto    = buildDescriptor(file_taskraft_v1_event_proto_init, &File_taskraft_v1_event_proto)
	File_executor_proto = buildDescriptor(file_taskraft_v1_executor_proto_init, &File_taskraft_v1_executor_proto)
	File_queue_proto    = buildDescriptor(file_taskraft_v1_queue_proto_init, &File_taskraft_v1_queue_proto)
	File_schedule_proto = buildDescriptor(file_taskraft_v1_schedule_proto_init, &File_taskraft_v1_schedule_proto)
	File_task_proto     = buildDescriptor(file_taskraft_v1_task_proto_init, &File_taskraft_v1_task_proto)
	File_token_proto    = buildDescriptor(file_taskraft_v1_token_proto_init, &File_taskraft_v1_token_proto)
	File_worker_proto   = buildDescriptor(file_taskraft_v1_worker_proto_init, &File_taskraft_v1_worker_proto)
)

// buildDescriptor builds a file's descriptor and returns it. Package variables are initialized
// before the generated init function runs, so it must call build itself, which is idempotent.
func buildDescriptor(build func(), file *protoreflect.FileDescriptor) protoreflect.FileDescriptor {
	build()
	return *file
}
