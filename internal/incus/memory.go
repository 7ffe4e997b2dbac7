package incus

import (
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

// Remember returns a context for the plan or the apply of one resource. With it, a shared read (see sharedRead) is sent only if its last answer
// may be outdated:
//   - Settings, which are networks, ACLs, pools, projects and single profiles, are outdated by a write to them.
//   - All else, such as instances and volumes, is outdated by any write, and by RecordWait.
//   - Forget outdates all but the list of pools, which no apply changes.
func Remember(ctx context.Context) context.Context {
	return context.WithValue(ctx, memoryKey{}, &memory{})
}

// RecordWait says that the caller has waited for something, so that instances may have changed by themselves.
func RecordWait(ctx context.Context) { memoryOf(ctx).forget(isFleeting) }

// Forget is for a caller that has got a lock, or that needs what other applies have written since.
func Forget(ctx context.Context) {
	memoryOf(ctx).forget(func(read string) bool { return read != apiPath("storage-pools") })
}

// ForgetACL is Forget for one ACL.
func ForgetACL(ctx context.Context, name string) {
	memoryOf(ctx).forget(func(read string) bool { return read == apiPath("network-acls", name) })
}

// wrote forgets the answers that a write may have outdated. The profiles of locks are not among those of an apply.
func (c *Client) wrote(ctx context.Context, k call) {
	c.link.cache.memory.forget(everything)
	if !c.aside {
		memoryOf(ctx).forget(func(read string) bool { return outdates(k.path, read) })
	}
}

// outdates reports whether a write to a path may change the answer for another.
func outdates(written, read string) bool {
	if isFleeting(read) || read == written {
		return true
	}
	return !isFleeting(written) && strings.HasPrefix(written, read+"/") // the list that has the setting
}

// isFleeting reports whether the answer for a path is no setting. The list of profiles has the instances that use them.
func isFleeting(path string) bool {
	kind, name, _ := strings.Cut(strings.TrimPrefix(path, "/1.0/"), "/")
	switch kind {
	case "networks", "network-acls", "projects", "storage-pools":
		return strings.Contains(name, "/")
	case "profiles":
		return name == ""
	}
	return true
}

func everything(string) bool { return true }

type memoryKey struct{}

// memoryOf returns an empty memory if the context has none.
func memoryOf(ctx context.Context) *memory {
	if m, found := ctx.Value(memoryKey{}).(*memory); found {
		return m
	}
	return &memory{}
}

// memory has successful answers.
type memory struct {
	mu      sync.Mutex
	answers map[string]*remembered
}

type remembered struct {
	path   string
	asking shared[any]
	value  atomic.Pointer[any]
}

type question func(context.Context) (any, error)

// before returns a question that calls ask only if the memory has no answer. An answer that is forgotten on its way reaches only the
// earlier callers.
func (m *memory) before(path, key string, ask question) question {
	return func(ctx context.Context) (any, error) {
		r := m.entry(path, key)
		if value := r.value.Load(); value != nil && ctx.Err() == nil {
			return *value, nil
		}

		return r.asking.do(ctx, key, func(ctx context.Context) (any, error) {
			if value := r.value.Load(); value != nil {
				return *value, nil // another caller's request has ended since the check above
			}

			value, err := ask(ctx)
			if err == nil {
				r.value.Store(&value)
			}
			return value, err
		})
	}
}

func (m *memory) entry(path, key string) *remembered {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.answers == nil {
		m.answers = map[string]*remembered{}
	}
	if m.answers[key] == nil {
		m.answers[key] = &remembered{path: path}
	}
	return m.answers[key]
}

func (m *memory) forget(isOutdated func(path string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.answers, func(_ string, r *remembered) bool { return isOutdated(r.path) })
}
