package cluster

import "slices"

// differingSettings returns the names in Config.Shared for which a running master has another value.
func (n *Node) differingSettings() (names []string) {
	for _, o := range n.peers.others() {
		seen, fresh := n.peers.fresh(o.ID)
		for name, theirs := range seen.Shared {
			if own, known := n.cfg.Shared[name]; fresh && known && own != theirs {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
