// This target has only a constructor.
