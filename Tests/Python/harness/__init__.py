"""What the scripts of several folders need. Each of those folders has a link to this one, so that Python finds it."""
