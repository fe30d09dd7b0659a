package pods

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"cni-migrate/node-program/internal/store"
)

// Pods of any CNI network, not only flannel's.
const anyResult = results + "/*-eth0"

// Cache is for those who look again and again. It reads each pod's file once.
type Cache struct{ byFile map[string]Pod }

// List also tells whether a pod has come or gone since the last time.
func (cache *Cache) List() (all []Pod, hasChanged bool) {
	files, _ := filepath.Glob(anyResult)
	now := map[string]Pod{}
	for _, file := range files {
		pod, isPod := cache.byFile[file]
		if !isPod {
			cached, _ := os.ReadFile(file)
			pod, isPod = parse(cached)
			isPod = isPod && store.Exists(pod.Netns)
			hasChanged = hasChanged || isPod
		}
		if isPod {
			now[file], all = pod, append(all, pod)
		}
	}
	hasChanged = hasChanged || len(now) != len(cache.byFile)
	cache.byFile = now
	return all, hasChanged
}

// Since lists the pods that got their network after that time, the oldest first.
func Since(since time.Time) (all []Pod) {
	files, _ := filepath.Glob(anyResult)
	written := map[string]time.Time{}
	for _, file := range files {
		if status, err := os.Stat(file); err == nil && status.ModTime().After(since) {
			written[file] = status.ModTime()
		}
	}
	for _, file := range slices.SortedFunc(maps.Keys(written), func(a, b string) int { return written[a].Compare(written[b]) }) {
		cached, _ := os.ReadFile(file)
		if pod, isPod := parse(cached); isPod {
			all = append(all, pod)
		}
	}
	return all
}
