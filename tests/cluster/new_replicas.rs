//! A replica is safe before another one is given up for it.
