package incus

import (
	"context"
	"encoding/json"
	"sync"
	"time"
)

const progressPause = 2 * time.Second

type progressKey struct{}

// WithProgress returns a context in which a slow pull of an image tells how far it is, in the words of the server.
func WithProgress(ctx context.Context, tell func(text string)) context.Context {
	return context.WithValue(ctx, progressKey{}, tell)
}

// watchProgress carries out WithProgress until stop is called.
func (o *operation) watchProgress(ctx context.Context) (stop func()) {
	tell, wanted := ctx.Value(progressKey{}).(func(string))
	if !wanted {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for told := ""; ; {
			pauseUntil(ctx, time.Now().Add(progressPause))
			if ctx.Err() != nil {
				return
			}
			if text := o.progress(ctx); text != "" && text != told {
				told = text
				tell(text)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// progress returns "" if it is unknown.
func (o *operation) progress(ctx context.Context) string {
	var metadata struct {
		Text string `json:"download_progress"`
	}
	state, err := o.peek(ctx)
	if err != nil || json.Unmarshal(state.Metadata, &metadata) != nil {
		return ""
	}
	return metadata.Text
}
