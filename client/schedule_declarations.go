package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// CheckDeclarations returns those schedules of an application that are stored as declared, so that
// [Client.CreateSchedule] would change nothing. app is empty for workers that name no application.
// The call needs the role work. Package worker makes it by itself for its Config.Schedules.
func (c *Client) CheckDeclarations(ctx context.Context, app string, schedules []*taskraftv1.Declaration) ([]*taskraftv1.StoredDeclaration, error) {
	req := &taskraftv1.CheckDeclarationsRequest{App: app, Schedules: schedules}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, nil)
	resp, err := read(ctx, c, "check declarations", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.CheckDeclarationsResponse, error) {
		return taskraftv1.NewScheduleServiceClient(conn).CheckDeclarations(ctx, req)
	})
	return resp.GetStored(), err
}
