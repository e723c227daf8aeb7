"""What the drills of several folders need."""
