package localcluster

import "testing"

func TestFreePortsAreNotRepeated(t *testing.T) {
	seen := make(map[int]bool)
	for range 200 {
		ports, err := FreePorts(9)
		if err != nil {
			t.Fatal(err)
		}
		for _, port := range ports {
			if seen[port] {
				t.Fatalf("port %d was returned twice", port)
			}
			seen[port] = true
		}
	}
}

// TestPortsAreReserved uses two allocators that start at the same block, in place of two processes.
// Nothing listens on their ports, so only the reservations keep them apart.
func TestPortsAreReserved(t *testing.T) {
	var sources [2]portAllocator
	seen := map[int]bool{}
	for i := range 4 * portsPerBlock {
		ports, err := sources[i%2].allocate(3)
		if err != nil {
			t.Fatal(err)
		}
		for _, port := range ports {
			if seen[port] {
				t.Fatalf("port %d was handed out twice", port)
			}
			seen[port] = true
		}
	}
	for _, reservation := range append(sources[0].reservations, sources[1].reservations...) {
		reservation.Close()
	}
}
