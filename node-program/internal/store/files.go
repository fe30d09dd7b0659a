// Package store has the files in which a node keeps its part of a move. They are those that the releases in shell wrote,
// so a new keeper goes on where an old one was. src/moves/in-place/read-handover.sh reads some of them too.
package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
)

var isOfProcess = regexp.MustCompile(`^/proc/[0-9]+/`).MatchString

// IgnoreMissing returns nil if the error says that there is no such file.
// For the files of a process that is ending, the kernel also says so with ESRCH and EACCES.
func IgnoreMissing(path string, err error) error {
	if isOfProcess(path) {
		err = errs.Ignore(err, unix.ESRCH, unix.EACCES)
	}
	return errs.Ignore(err, fs.ErrNotExist, unix.ENOTDIR)
}

// Exists tells whether there is such a file. It follows links.
func Exists(path string) (bool, error) {
	_, err := os.Stat(path)
	return err == nil, IgnoreMissing(path, err)
}

// Text reads a file, without the white space around it. A missing file has no text.
func Text(path string) (string, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return "", IgnoreMissing(path, err)
	}
	return strings.TrimSpace(string(text)), nil
}

// Number reads a file that has one. It returns 0 for a missing or empty file.
func Number(path string) (int, error) {
	text, err := Text(path)
	if text == "" {
		return 0, err
	}
	number, err := strconv.Atoi(text)
	return number, errs.Wrap(err, "reading %s", path)
}

// Glob lists the paths that match, also with an error. filepath.Glob would take a folder that it can't read for an empty one.
func Glob(pattern string) (paths []string, err error) {
	const wildcards = "*?["
	folders, name := []string{filepath.Dir(pattern)}, filepath.Base(pattern)
	if strings.ContainsAny(folders[0], wildcards) {
		folders, err = Glob(folders[0])
	}
	err = errors.Join(err, errs.Each(folders, func(folder string) error {
		entries, err := os.ReadDir(folder)
		for _, entry := range entries {
			matches, err := filepath.Match(name, entry.Name())
			if err != nil {
				return fmt.Errorf("matching %s: %w", pattern, err)
			}
			if matches {
				paths = append(paths, filepath.Join(folder, entry.Name()))
			}
		}
		return IgnoreMissing(folder, err)
	}))
	return paths, err
}

// Save replaces a file in one step. It does not wait for the disk, so it is for what need not outlast a boot.
func Save(path string, words ...any) error {
	fresh := fmt.Sprintf("%s.%d", path, os.Getpid())
	err := os.WriteFile(fresh, fmt.Appendln(nil, words...), 0o600)
	if err == nil {
		err = os.Rename(fresh, path)
	}
	if err != nil {
		return errors.Join(err, Remove(fresh))
	}
	return nil
}

// overwrite writes a short text into the block that a file has already, so it works on a full file system unless that copies on write.
// Line breaks cover the rest of a longer text, so a reader finds the new one at once.
func overwrite(path, text string) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	status, err := file.Stat()
	if err == nil {
		_, err = file.WriteString(text + strings.Repeat("\n", max(0, int(status.Size())-len(text))))
	}
	if err == nil {
		err = errors.Join(file.Truncate(int64(len(text))), file.Sync())
	}
	return errors.Join(err, file.Close())
}

// Put replaces a file in one step, and returns when that is on the disk.
func Put(path, text string, mode fs.FileMode) error {
	file, err := os.Create(Fresh(path))
	if err != nil {
		return err
	}
	_, err = file.WriteString(text + "\n")
	if err := errors.Join(err, file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return errors.Join(err, Remove(Fresh(path)))
	}
	return moveIn(path)
}

// Link replaces a symbolic link as Put replaces a file.
func Link(path, target string) error {
	if err := errors.Join(Remove(Fresh(path)), os.Symlink(target, Fresh(path))); err != nil {
		return err
	}
	return moveIn(path)
}

// Fresh returns the name that a Put or a Link leaves if it is cut short.
func Fresh(path string) string { return path + ".new" }

func moveIn(path string) error {
	if err := os.Rename(Fresh(path), path); err != nil {
		return err
	}
	return Sync(filepath.Dir(path))
}

// Sync returns when the names in a folder are on the disk.
func Sync(folder string) error {
	file, err := os.Open(folder)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

// Remove removes all the files that it can. A missing one is no failure.
func Remove(paths ...string) error {
	return errs.Each(paths, func(path string) error { return errs.Ignore(os.Remove(path), fs.ErrNotExist) })
}

// RemoveIfEmpty removes folders, but none that has files, is a link or a mount, or that the host protects.
func RemoveIfEmpty(folders ...string) error {
	return errs.Each(folders, func(folder string) error {
		err := errs.Ignore(unix.Rmdir(folder), fs.ErrNotExist, fs.ErrExist, fs.ErrPermission, unix.ENOTDIR, unix.EBUSY, unix.EROFS)
		return errs.Wrap(err, "removing %s", folder)
	})
}
