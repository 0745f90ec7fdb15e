package archive

import (
	"context"
	"io"
	"iter"
)

// Store keeps objects under names with slashes. Any goroutine may call its methods. They return when ctx ends.
// An [Archive] repeats a Get or List whose error is [Temporary].
type Store interface {
	// Put stores an object durably. size is -1 if it is unknown. If data returns an error, no object appears.
	// The error wraps fs.ErrPermission if the store refuses, as a write-once store does for an existing name.
	Put(ctx context.Context, name string, data io.Reader, size int64) error
	// Get opens an object until ctx ends. The error wraps fs.ErrNotExist if it is missing.
	Get(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns the objects and folders in a folder whose names are above after, in ascending order. folder is ""
	// or ends with a slash, and so do the names of folders. A missing folder is empty, but a missing store is an error.
	// A folder may come later than its turn, but before any error.
	List(ctx context.Context, folder, after string) iter.Seq2[Object, error]
	// Delete deletes an object, which may be missing.
	Delete(ctx context.Context, name string) error
}

// Resumer is an optional method of the result of [Store.Get]. It also works after Close.
type Resumer interface {
	// Resume opens the rest of the same object. It fails if the object has been replaced.
	Resume(ctx context.Context, offset int64) (io.ReadCloser, error)
}

// Warner is an optional method of a [Store] that can find out that its listings may be incomplete.
type Warner interface {
	// WarnWith sets [Access.Warn], before the first request.
	WarnWith(warn func(error))
}

// Object is an item of a listing.
type Object struct {
	// Name includes the folders of the object.
	Name string
	Size int64
}

// Encrypt returns a writer that encrypts to w. The caller must close it.
type Encrypt func(w io.Writer) (io.WriteCloser, error)

// Decrypt reverses an [Encrypt].
type Decrypt func(r io.Reader) (io.Reader, error)

// Driver has what needs large libraries. Package remote implements it.
type Driver interface {
	// Bucket returns the store in a bucket. It makes no request.
	Bucket(l Location) (Store, error)
	// Encrypter encrypts for the given recipients of age.
	Encrypter(recipients []string) (Encrypt, error)
	// Decrypter decrypts with the identities of age in a file.
	Decrypter(identityFile string) (Decrypt, error)
}
