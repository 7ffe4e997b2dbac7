package outcome

import (
	"fmt"

	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file has the attribute rollout_plan.steps and the private state of format 0.

var stepsAttribute = schema.ListAttribute{
	Computed: true, ElementType: types.StringType,
	MarkdownDescription: "What happens to each instance. Use `strategy` and the planned instances instead.",
	DeprecationMessage:  "Use rollout_plan.strategy and the planned instances instead.",
}

// steps returns one line for each instance that a plan changes.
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

type format0Instance struct {
	storedInstance
	Marked bool `json:"marked"`
	Tags   struct {
		storedTags
		Member, Hot string
	} `json:"tags"`
}

func (i *format0Instance) current() *storedInstance {
	if i == nil {
		return nil
	}
	now := i.storedInstance
	now.Suspended, now.Tags = i.Marked, i.Tags.storedTags
	now.Tags.Replica = i.Tags.Member
	now.Tags.Spec = app.Format0Hash + i.Tags.Spec
	now.Tags.InPlace = app.Format0Hash + i.Tags.Hot
	return &now
}

type format0Replica struct {
	Away              string
	Active, Candidate *format0Instance
	Retired           []*format0Instance
}

// anyObservation is an observation in any format. Format 0 differs only in its replicas.
type anyObservation struct {
	observation
	Members map[string]format0Replica `json:"members"`
}

func (o anyObservation) current() observation {
	if o.Members != nil {
		o.Replicas = convertMap(o.Members, func(m format0Replica) storedReplica {
			return storedReplica{m.Away, m.Active.current(), m.Candidate.current(), convertList(m.Retired, (*format0Instance).current)}
		})
	}
	return o.observation
}
