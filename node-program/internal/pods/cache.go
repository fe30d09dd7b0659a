package pods

import (
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/store"
)

// anyResult matches the pods of any CNI network, not only flannel's.
const anyResult = results + "/*-eth0"

// Cache is for those who look again and again. It reads each pod's file once.
type Cache struct{ byFile map[string]Pod }

// List lists the running pods, and tells whether one has come or gone since the last time.
// With an error, it returns those that it could read.
func (cache *Cache) List() (all []Pod, hasChanged bool, err error) {
	files, err := store.Glob(anyResult)
	now := map[string]Pod{}
	err = errors.Join(err, errs.Each(files, func(file string) (err error) {
		pod, isPod := cache.byFile[file]
		if !isPod {
			pod, isPod, err = readRunning(file)
			hasChanged = hasChanged || isPod
		}
		if isPod {
			now[file], all = pod, append(all, pod)
		}
		return err
	}))
	hasChanged = hasChanged || len(now) != len(cache.byFile)
	cache.byFile = now
	return all, hasChanged, errs.Wrap(err, "listing the pods")
}

// Since lists the pods that got their network after that time, the oldest first.
func Since(since time.Time) (all []Pod, err error) {
	files, err := store.Glob(anyResult)
	written := map[string]time.Time{}
	err = errors.Join(err, errs.Each(files, func(file string) error {
		status, err := os.Stat(file)
		if err == nil && status.ModTime().After(since) {
			written[file] = status.ModTime()
		}
		return store.IgnoreMissing(file, err)
	}))
	files = slices.SortedFunc(maps.Keys(written), func(a, b string) int { return written[a].Compare(written[b]) })
	err = errors.Join(err, errs.Each(files, func(file string) error {
		pod, isPod, err := read(file)
		if isPod {
			all = append(all, pod)
		}
		return err
	}))
	return all, errs.Wrap(err, "listing the new pods")
}
