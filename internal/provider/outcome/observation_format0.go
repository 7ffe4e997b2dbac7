package outcome

// This file reads private state in format 0, the first version of the stored data (see app.Format).

// format0Instance is a storedInstance in format 0, in which some fields had other names.
type format0Instance struct {
	storedInstance
	Marked bool `json:"marked"`
	Tags   struct {
		storedTags
		Member, Hot string
	} `json:"tags"`
}

// toCurrentFormat converts the instance. It returns nil if i is nil.
func (i *format0Instance) toCurrentFormat() *storedInstance {
	if i == nil {
		return nil
	}

	converted := i.storedInstance
	converted.Suspended, converted.Tags = i.Marked, i.Tags.storedTags
	converted.Tags.Replica = i.Tags.Member
	converted.Tags.InPlace = i.Tags.Hot
	return &converted
}

// format0Replica is a storedReplica in format 0.
type format0Replica struct {
	Away              string
	Active, Candidate *format0Instance
	Retired           []*format0Instance
}

// anyObservation can decode an observation in any format. Format 0 differs only in its replicas, which it calls members.
type anyObservation struct {
	observation
	Members map[string]format0Replica `json:"members"`
}

func (o anyObservation) toCurrentFormat() observation {
	if o.Members != nil {
		o.Replicas = convertMap(o.Members, func(m format0Replica) storedReplica {
			return storedReplica{m.Away, m.Active.toCurrentFormat(), m.Candidate.toCurrentFormat(), convertList(m.Retired, (*format0Instance).toCurrentFormat)}
		})
	}
	return o.observation
}
