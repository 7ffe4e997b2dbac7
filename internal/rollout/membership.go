package rollout

import "context"

// membership has the steps that exchange a replica's instances as members of the App's cluster. Package members talks to the cluster itself.
type membership struct {
	*run
	rep *replica

	hasOwnWrites bool // the old member may have the only copy of some writes
}

// checkCluster returns an error if the replica's planned change is currently unsafe for the cluster.
func (m *membership) checkCluster(ctx context.Context) (err error) {
	rep := m.rep
	if m.members.Resumes(rep.Replica.Key) { // the cluster is down, and waits for this replica
		return nil
	}
	if err := m.members.ToleratesNew(ctx, rep.Task); err != nil {
		return refusedError{err}
	}
	m.hasOwnWrites, err = m.members.MayHaveOwnWrites(ctx, rep.Current)
	return err
}

func (m *membership) join(ctx context.Context) error {
	rep := m.rep
	if m.members == nil {
		return nil
	}
	if err := admissionOf(m.run).admitNew(ctx, rep); err != nil {
		return err
	}
	return m.members.Join(ctx, rep.Replica.Key, &rep.next, rep.deadline)
}

func (m *membership) announceNew(ctx context.Context) error {
	return m.router.Add(ctx, m.rep.next.Seen)
}

func (m *membership) removeOldMember(ctx context.Context) error {
	return m.members.Leave(ctx, m.rep.Replica.Key, m.rep.Current)
}

func (m *membership) deleteOldVolumes(ctx context.Context) error {
	return m.volumes.DeleteGeneration(ctx, m.rep.planned.Current)
}
