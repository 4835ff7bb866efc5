//! Tests in `tests/` compare generated files with the output of their generators. `UPDATE=1` writes the files
//! again.
