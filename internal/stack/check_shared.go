package stack

import (
	"context"
	"fmt"
	"path"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// checkToShared makes the apply check that a folder in shared storage has files, if it takes the place of data.
func (c *checker) checkToShared(ctx context.Context, m remount) error {
	if has, err := c.server.leavesData(ctx, m); !has {
		return err
	}

	folder, steps := m.to.source(), c.stepsToShare(m)
	if have := c.volumes[m.from.holder()]; have.Config[keyLeftShared] != "" && within(folder, have.Config[keyLeftShared]) {
		return m.refusal(fmt.Sprintf("would get the earlier data of %s, but has the data of %s now", folder, m.from),
			fmt.Sprintf("move that folder away, run `incus storage volume unset --project %s %s %s %s`, and %s",
				c.Network.Project, have.Pool, have.Name, keyLeftShared, steps))
	}

	c.found.warnings.Addf("Data is not copied to the folder", "in service %s, %s becomes %s, and has the data of %s now. "+
		"The apply refuses an empty folder, but doesn't notice an outdated copy. Before it, %s.", m.service, m.at, folder, m.from, steps)
	refusal := m.refusal(fmt.Sprintf("has the data of %s now, but %s has no files", m.from, folder), steps)
	c.found.shared = append(c.found.shared, deploy.Folder{Path: folder, Refusal: fmt.Errorf("service %q: %w", m.service, refusal)})
	return nil
}

func (f facts) stepsToShare(m remount) string {
	steps := "keep its clients away until the apply has ended, and copy the data there"
	if views := f.now.viewsOf(m.from); len(views) > 0 && m.to.onServer() {
		pack := shellquote.Join("incus", "exec", "--project", f.Network.Project, views[0].instance, "--", "tar", "-c", "-C", views[0].path, ".")
		steps += fmt.Sprintf(", such as with `mkdir -p %s && %s | tar -x --numeric-owner -C %[1]s` on a node", shellquote.Join(m.to.folder), pack)
	}

	if key := f.written[m.from.holder()]; f.homes[key].shared {
		steps += ". Or leave it where it is, with " + f.localLine(key)
	}
	return steps
}

// checkDroppedShared is checkDropped for a VOLUME in shared storage.
func (c *checker) checkDroppedShared(ctx context.Context, m remount) error {
	if has, err := c.server.leavesData(ctx, m); !has {
		return err
	}
	return m.refusal("is no VOLUME of the new image, but has the data of "+m.from.source(),
		fmt.Sprintf("mount a volume with the key %s where the new image has its data", path.Base(m.from.source())))
}
