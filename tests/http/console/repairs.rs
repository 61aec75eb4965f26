//! Skipping messages, emptying topics and sending dead letters back.
