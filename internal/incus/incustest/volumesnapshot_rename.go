package incustest

import "net/http"

func (s *Server) renameVolumeSnapshot(r *http.Request) (reply, error) {
	var post struct {
		Name string `json:"name"`
	}
	if err := read(r, &post); err != nil {
		return nil, err
	}
	return s.run(r, "Renaming storage volume snapshot", "", func() (any, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		v, at, err := s.volumeSnapshotOf(r)
		if err != nil {
			return nil, err
		}
		if v.snapshot(post.Name) >= 0 {
			return nil, refuse("Snapshot %q already exists", post.Name)
		}
		v.snapshots[at].Name = post.Name
		return nil, nil
	}), nil
}
