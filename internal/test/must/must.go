// Package must ends a test when a step that prepares it returns an error.
package must

// T is the part of testing.TB that this package needs. The tests of package rapid have it, too.
type T interface {
	Helper()
	Fatal(args ...any)
}

// OK ends the test with the first error that is not nil.
func OK(t T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Get takes the results of a call. The returned function ends the test with the error, or returns the value:
//
//	data := must.Get(os.ReadFile(path))(t)
func Get[V any](v V, err error) func(T) V {
	return func(t T) V {
		t.Helper()
		OK(t, err)
		return v
	}
}

// Value returns v, or panics with err. It is for helpers that have no access to their test.
func Value[V any](v V, err error) V {
	if err != nil {
		panic(err)
	}
	return v
}
