"""Short sequences of chunks with an end. Their ids, cursors, records and events equal those of the TypeScript client."""
