package etcd

import "testing"

// An instance was deleted outside Terraform. Its address now belongs to an instance of another App, or to another
// member of this App, where etcd responds with a different member ID.
func TestOtherEtcdAtAddressOfDeadMember(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		gone := s.peers[2]
		s.peers = s.peers[:2]
		s.set(func() { s.hosts[gone.Instance].id = 999 })
		s.must(s.join(s.create("2", 1)))
		s.expectChanges("remove dcs-2-g0", "add http://10.0.2.11:2380")
	})
}
