//! Verifies the checksums of stored records in the background.
