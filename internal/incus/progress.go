package incus

import (
	"context"
	"encoding/json"
	"sync"
	"time"
)

const progressInterval = 2 * time.Second

type progressKey struct{}

// WithProgress returns a context with which a slow image pull calls report whenever its progress changes. The text comes from the server.
func WithProgress(ctx context.Context, report func(text string)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// watchProgress polls the operation until stop is called, and passes its progress to the function from WithProgress, if the context has one.
func (o *operation) watchProgress(ctx context.Context) (stop func()) {
	report, wanted := ctx.Value(progressKey{}).(func(string))
	if !wanted {
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for reported := ""; ; {
			pauseUntil(ctx, time.Now().Add(progressInterval))
			if ctx.Err() != nil {
				return
			}
			if text := o.progress(ctx); text != "" && text != reported {
				reported = text
				report(text)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// progress returns the server's description of the download's progress, or "" if it is unknown.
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
