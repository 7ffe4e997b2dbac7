package outcome

import (
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file keeps the provider compatible with early releases. It fills in the deprecated attribute rollout_plan.steps, and reads private state that was
// written in format 0, the first version of the stored data (see app.Format).

var stepsAttribute = schema.ListAttribute{
	Computed: true, ElementType: types.StringType,
	MarkdownDescription: "What happens to each instance. Use `strategy` and the planned instances instead.",
	DeprecationMessage:  "Use rollout_plan.strategy and the planned instances instead.",
}

// steps returns the value of rollout_plan.steps: one line for each instance that the plan changes.
func steps(p plan.Plan) types.List {
	all := []string{}
	for _, t := range p.Tasks {
		for _, leftover := range t.Discard {
			all = append(all, "remove "+leftover.Name)
		}
		switch {
		case t.Action == plan.Replace && t.Current.Name == t.Instance:
			all = append(all, "replace "+t.Instance)
		case t.Action == plan.Replace:
			all = append(all, fmt.Sprintf("replace %s with %s", t.Current.Name, t.Instance))
		case t.Action == plan.Remove && t.Current != nil:
			all = append(all, "remove "+t.Current.Name)
		case t.Action == plan.Create, t.Action == plan.Update, t.Action == plan.Start:
			all = append(all, fmt.Sprintf("%s %s", t.Action, t.Instance))
		}
	}
	for _, old := range p.Former {
		all = append(all, "remove "+old.Name)
	}
	return Texts(all)
}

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
	converted.Tags.Spec = app.Format0Hash + i.Tags.Spec
	converted.Tags.InPlace = app.Format0Hash + i.Tags.Hot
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
